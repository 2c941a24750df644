//! Tracks open connections and enforces their count, memory and time limits.
//!
//! Connections have no timers of their own. Each publishes a deadline on a coarse millisecond clock, and one
//! sweeper checks all deadlines at least twice a second.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU8, AtomicU64, AtomicUsize, Ordering::Relaxed, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::{Duration, Instant};

use ottla_metadata::memory::{Charge, Claimant, Ledger, Use};
use ottla_runtime::{BatchedSum, TcpStream};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::budget::{Budget, Share};
use super::observer::CloseReason;
use super::{ConnectionInfo, NetConfig};

const NO_SIGNAL: u8 = 0;
const DRAIN: u8 = 1;
const CLOSE: u8 = 2;
/// While the request budget is overdrawn, a sender that holds a part of it has this long to make progress.
const STALL_MS: u64 = 2_000;
/// The estimated memory of an idle connection. It counts twice on a broker that has a TLS listener.
const CONNECTION_BYTES: usize = 4 << 10;
/// No memory limit is so low that it shuts out an administrator.
const MIN_CONNECTIONS: usize = 256;
/// The ledger learns of the backlog in steps of this size, so that most requests do not touch it.
const BACKLOG_STEP_BYTES: usize = 64 << 10;

/// The memory held by a parked connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct MemoryUsage {
    /// Bytes counted against the backlog.
    pub backlog_bytes: usize,
    /// Whether the connection holds request budget while waiting for its peer to send more.
    pub(crate) awaits_sender: bool,
    pub(crate) awaits_budget: bool,
    pub is_broker: bool,
    /// The coarse time of the connection's last progress.
    pub since_ms: u64,
}

/// A command to a connection's task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// Finish the requests in flight, then close.
    Drain,
    Close(CloseReason),
}

/// The state that a connection shares with the sweeper.
#[derive(Debug)]
pub struct Entry {
    pub info: Mutex<Weak<ConnectionInfo>>,
    appending: super::stuck::Appending,
    signal: AtomicU8,
    reason: AtomicU8,
    waker: Mutex<Option<Waker>>,
    /// Coarse time at which the connection is overdue; `u64::MAX` for never.
    deadline_ms: AtomicU64,
    deadline_reason: AtomicU8,
    usage: Mutex<MemoryUsage>,
}

pub struct Registry {
    entries: Mutex<Entries>,
    open: AtomicUsize,
    /// The time and the length of the last request that was too large.
    pub(super) oversized: Mutex<Option<(Instant, usize)>>,
    draining: AtomicU8,
    coarse_ms: AtomicU64,
    origin: Instant,
    /// Notified whenever a connection closes.
    pub ended: Notify,
    pub budget: Budget,
    broker_budget: Budget,
    backlog_bytes: BatchedSum<BACKLOG_STEP_BYTES>,
    backlog_charge: Mutex<Charge>,
    guaranteed_backlog_bytes: AtomicUsize,
    memory: Arc<Ledger>,
    connection_bytes: usize,
    max_connections: usize,
    max_per_ip: usize,
    max_per_ip_overrides: HashMap<IpAddr, usize>,
}

#[derive(Default)]
struct Entries {
    by_id: HashMap<u64, Arc<Entry>>,
    by_ip: HashMap<IpAddr, Address>,
    next_id: u64,
}

/// A handle with which handlers can close other connections of their server.
#[derive(Debug, Clone)]
pub struct Connections(pub(super) Weak<Registry>);

impl Connections {
    pub fn count(&self) -> usize {
        self.0.upgrade().map_or(0, |registry| registry.open_connections())
    }

    /// The length of a request that was refused for its size within this `time`.
    pub fn oversized_bytes(&self, time: std::time::Duration) -> Option<usize> {
        let (at, bytes) = (*self.0.upgrade()?.oversized.lock())?;
        (at.elapsed() < time).then_some(bytes)
    }

    pub fn select(&self, is_selected: impl Fn(&ConnectionInfo) -> bool) -> Vec<Arc<ConnectionInfo>> {
        let Some(registry) = self.0.upgrade() else { return Vec::new() };
        let entries: Vec<_> = registry.entries.lock().by_id.values().cloned().collect();
        entries
            .iter()
            .filter_map(|entry| entry.info.lock().upgrade())
            .filter(|info| is_selected(info))
            .collect()
    }

    /// Closes the selected connections without answering their pending requests, and returns their number.
    pub fn close(&self, reason: CloseReason, is_selected: impl Fn(&ConnectionInfo) -> bool) -> usize {
        let Some(registry) = self.0.upgrade() else { return 0 };
        let mut entries: Vec<_> = registry.entries.lock().by_id.values().cloned().collect();
        entries.retain(|entry| entry.info.lock().upgrade().is_some_and(|info| is_selected(&info)));
        entries.iter().for_each(|entry| entry.send(Signal::Close(reason)));
        entries.len()
    }
}

struct Address {
    connections: usize,
    shares: Arc<Shares>,
}

/// An address's shares of the two request budgets.
struct Shares {
    as_client: Share,
    as_broker: Share,
}

/// Removes its connection from the registry when dropped.
pub struct Registration {
    pub id: u64,
    pub entry: Arc<Entry>,
    ip: IpAddr,
    shares: Arc<Shares>,
    registry: Arc<Registry>,
}

impl Registration {
    pub fn share(&self, is_broker: bool) -> &Share {
        if is_broker { &self.shares.as_broker } else { &self.shares.as_client }
    }

    /// Polls a handler, which the sweeper watches if it `may_append`.
    pub(crate) fn watching<R>(&self, may_append: bool, socket: &TcpStream, poll: impl FnOnce() -> R) -> R {
        if may_append { self.entry.appending.during(socket, self.registry.coarse_ms(), poll) } else { poll() }
    }

    /// Publishes the connection's memory usage, which may evict this or other connections.
    pub(crate) fn report_usage(&self, usage: MemoryUsage) {
        if self.registry.is_stalled_sender(usage) {
            self.entry.send(Signal::Close(CloseReason::SlowSender));
        }
        if self.registry.record(&self.entry, usage) {
            self.registry.shed_backlog();
        }
    }
}

impl Registry {
    pub fn new(config: &NetConfig) -> Self {
        Self {
            entries: Mutex::default(),
            open: AtomicUsize::new(0),
            oversized: Mutex::default(),
            draining: AtomicU8::new(0),
            coarse_ms: AtomicU64::new(0),
            origin: Instant::now(),
            ended: Notify::new(),
            budget: Budget::new(config.request_memory_bytes),
            broker_budget: Budget::new(config.request_memory_bytes / 2),
            backlog_bytes: BatchedSum::default(),
            backlog_charge: Mutex::new(config.memory.charge(Use::Responses, 0)),
            guaranteed_backlog_bytes: config.memory.minimum_bytes(Use::Responses).into(),
            memory: config.memory.clone(),
            connection_bytes: if config.tls.is_empty() { CONNECTION_BYTES } else { 2 * CONNECTION_BYTES },
            max_connections: config.max_connections,
            max_per_ip: config.max_connections_per_ip,
            max_per_ip_overrides: config
                .max_connections_per_ip_overrides
                .iter()
                .map(|(ip, limit)| (*ip, *limit))
                .collect(),
        }
    }

    /// Registers a connection, or returns `None` if its address is at the connection limit.
    pub fn join(self: &Arc<Self>, ip: IpAddr) -> Option<Registration> {
        let limit = self.max_per_ip_overrides.get(&ip).copied().unwrap_or(self.max_per_ip);
        let mut entries = self.entries.lock();
        if entries.by_ip.get(&ip).map_or(0, |address| address.connections) >= limit {
            return None;
        }
        let address = entries.by_ip.entry(ip).or_insert_with(|| Address {
            connections: 0,
            shares: Arc::new(Shares {
                as_client: self.budget.new_share(),
                as_broker: self.broker_budget.new_share(),
            }),
        });
        address.connections += 1;
        let shares = Arc::clone(&address.shares);
        let id = entries.next_id;
        entries.next_id += 1;
        let entry = Arc::new(Entry::new());
        entries.by_id.insert(id, Arc::clone(&entry));
        drop(entries);
        self.open.fetch_add(1, Relaxed);
        self.memory.replace(Use::Connections, 0, self.connection_bytes);
        if self.draining.load(SeqCst) != NO_SIGNAL {
            entry.send(Signal::Drain);
        }
        Some(Registration { id, entry, ip, shares, registry: Arc::clone(self) })
    }

    pub(crate) fn open_connections(&self) -> usize {
        self.open.load(Relaxed)
    }

    /// The connections that `max.connections` and the memory allow.
    pub fn max_connections(&self) -> usize {
        let affordable = self.memory.limit_of(Use::Connections, Claimant::Connection) / self.connection_bytes;
        self.max_connections.min(affordable.max(MIN_CONNECTIONS))
    }

    pub fn resize(&self, budget_bytes: usize) {
        self.guaranteed_backlog_bytes.store(self.memory.minimum_bytes(Use::Responses), Relaxed);
        self.budget.resize(budget_bytes);
        self.broker_budget.resize(budget_bytes / 2);
        for address in self.entries.lock().by_ip.values() {
            address.shares.as_client.resize();
            address.shares.as_broker.resize();
        }
    }

    /// The minimum of the memory for responses, as of the last resize.
    pub(crate) fn guaranteed_backlog_bytes(&self) -> usize {
        self.guaranteed_backlog_bytes.load(Relaxed)
    }

    /// Milliseconds since the start, as of the last sweep.
    pub(crate) fn coarse_ms(&self) -> u64 {
        self.coarse_ms.load(Relaxed)
    }

    /// Signals every open connection. Connections that register later are drained.
    pub(crate) fn signal_all(&self, signal: Signal) {
        self.draining.store(DRAIN, SeqCst);
        let entries: Vec<_> = self.entries.lock().by_id.values().cloned().collect();
        for entry in entries {
            entry.send(signal);
        }
    }

    /// Advances the coarse clock and closes connections that are past their deadline.
    pub(crate) fn sweep(&self) {
        let now = self.origin.elapsed().as_millis() as u64;
        self.coarse_ms.store(now, Relaxed);
        let overdue: Vec<_> = self
            .entries
            .lock()
            .by_id
            .values()
            .inspect(|entry| entry.appending.disconnect_if_stuck(now))
            .filter(|entry| entry.deadline_ms.load(Relaxed) <= now)
            .cloned()
            .collect();
        for entry in overdue {
            let reason = CloseReason::ALL[entry.deadline_reason.load(Relaxed) as usize];
            entry.send(Signal::Close(reason));
        }
        if self.budget.is_overdrawn() || self.broker_budget.is_overdrawn() {
            self.wake_stalled();
        }
        self.charge_backlog();
        // The limit falls when the broker's state grows.
        if self.exceeds_limit(self.backlog_bytes.estimate()) {
            self.shed_backlog();
        }
    }

    /// A connection that has reported no progress may itself be waiting for a disk or a CPU, so it tries to read
    /// once more. A frame that awaits the budget may have fully arrived by now, in which case it needs none.
    fn wake_stalled(&self) {
        for entry in self.entries.lock().by_id.values() {
            let usage = *entry.usage.lock();
            if usage.awaits_budget || self.is_stalled_sender(usage) {
                entry.wake();
            }
        }
    }

    fn is_stalled_sender(&self, usage: MemoryUsage) -> bool {
        let budget = if usage.is_broker { &self.broker_budget } else { &self.budget };
        usage.awaits_sender && budget.is_overdrawn() && self.coarse_ms() >= usage.since_ms + STALL_MS
    }

    /// Returns true if the backlog has grown beyond its limit.
    fn record(&self, entry: &Entry, new: MemoryUsage) -> bool {
        let mut usage = entry.usage.lock();
        let before = std::mem::replace(&mut *usage, new).backlog_bytes;
        if self.backlog_bytes.replace(before, new.backlog_bytes) {
            self.charge_backlog();
        }
        new.backlog_bytes > before && self.exceeds_limit(self.backlog_bytes.estimate())
    }

    fn charge_backlog(&self) {
        // The lock orders the reports, so that the last one has the latest total.
        let mut charge = self.backlog_charge.lock();
        charge.set(self.backlog_bytes.estimate() / BACKLOG_STEP_BYTES * BACKLOG_STEP_BYTES);
    }

    fn exceeds_limit(&self, backlog_bytes: usize) -> bool {
        backlog_bytes > self.guaranteed_backlog_bytes()
            && backlog_bytes > self.memory.limit_of(Use::Responses, Claimant::New)
    }

    /// Evicts connections until an eighth of the backlog is free, ordered by size times age, brokers last.
    fn shed_backlog(&self) {
        let (entries, now_ms) = (self.entries.lock(), self.coarse_ms());
        let mut holders: Vec<_> = entries
            .by_id
            .values()
            .map(|entry| (*entry.usage.lock(), entry))
            .filter(|(usage, _)| usage.backlog_bytes > 0)
            .collect();
        holders.sort_unstable_by_key(|(usage, _)| {
            let age_s = 1 + now_ms.saturating_sub(usage.since_ms).min(10_000) / 1_000;
            (usage.is_broker, Reverse(usage.backlog_bytes as u64 * age_s))
        });
        let limit_bytes = self.memory.limit_of(Use::Responses, Claimant::New);
        for (_, entry) in holders {
            if self.backlog_bytes.estimate() <= limit_bytes / 8 * 7 {
                break;
            }
            self.record(entry, MemoryUsage::default());
            self.memory.count_refusal(Use::Responses);
            entry.send(Signal::Close(CloseReason::Memory));
        }
    }
}

impl Entry {
    fn new() -> Self {
        Self {
            info: Mutex::default(),
            appending: Default::default(),
            signal: AtomicU8::new(NO_SIGNAL),
            reason: AtomicU8::new(CloseReason::Shutdown as u8),
            waker: Mutex::new(None),
            deadline_ms: AtomicU64::new(u64::MAX),
            deadline_reason: AtomicU8::new(CloseReason::Idle as u8),
            usage: Mutex::default(),
        }
    }

    /// Stores the task's waker. Call this for each new waker before [`Entry::signal`], or a signal can be missed.
    pub fn register(&self, waker: &Waker) {
        let mut slot = self.waker.lock();
        if !slot.as_ref().is_some_and(|known| known.will_wake(waker)) {
            *slot = Some(waker.clone());
        }
    }

    pub fn signal(&self) -> Option<Signal> {
        match self.signal.load(SeqCst) {
            NO_SIGNAL => None,
            DRAIN => Some(Signal::Drain),
            _ => Some(Signal::Close(CloseReason::ALL[self.reason.load(SeqCst) as usize])),
        }
    }

    /// Sets the coarse time at which the sweeper closes the connection with `reason`.
    pub(crate) fn set_deadline(&self, at_ms: u64, reason: CloseReason) {
        self.deadline_reason.store(reason as u8, Relaxed);
        self.deadline_ms.store(at_ms, Relaxed);
    }

    pub(super) fn send(&self, signal: Signal) {
        match signal {
            Signal::Drain => {
                self.signal.fetch_max(DRAIN, SeqCst);
            }
            Signal::Close(reason) => {
                self.reason.store(reason as u8, SeqCst);
                self.signal.store(CLOSE, SeqCst);
            }
        }
        self.wake();
    }

    fn wake(&self) {
        if let Some(waker) = &*self.waker.lock() {
            waker.wake_by_ref();
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut entries = self.registry.entries.lock();
        entries.by_id.remove(&self.id);
        self.registry.record(&self.entry, MemoryUsage::default());
        if let Some(address) = entries.by_ip.get_mut(&self.ip) {
            address.connections -= 1;
            if address.connections == 0 {
                entries.by_ip.remove(&self.ip);
            }
        }
        drop(entries);
        self.registry.open.fetch_sub(1, Relaxed);
        self.registry.memory.replace(Use::Connections, self.registry.connection_bytes, 0);
        self.registry.ended.notify_waiters();
    }
}

/// A sweep interval that enforces the shortest timeout to within about an eighth.
pub(crate) fn sweep_interval(config: &NetConfig) -> Duration {
    let shortest =
        config.idle_timeout.map_or(config.slow_sender_timeout, |idle| idle.min(config.slow_sender_timeout));
    (shortest / 8).clamp(Duration::from_millis(20), Duration::from_millis(STALL_MS / 4))
}
