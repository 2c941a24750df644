//! TCP between simulated hosts: latency, flow control, partitions, resets and user timeouts.
//!
//! As in TCP, a connection never loses or reorders bytes. A partition holds segments back until it heals or
//! the connection times out, so requests on an abandoned connection can arrive after their retries.

mod socket;

use crate::scenario::Shape;
use crate::system::now_ms;
use bytes::BytesMut;
use ottla_protocol::ApiKey;
use ottla_types::BrokerId;
use parking_lot::Mutex;
use rand::{random_bool, random_range};
use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};
use std::task::Waker;

pub use socket::{connect, listen};

/// The machine of a broker, or [`CLIENTS`].
pub type HostId = i32;
pub const CLIENTS: HostId = 100;

/// The location of a cluster. Only the `mirror` profile has a second one, whose brokers have the same ids.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Site {
    #[default]
    East,
    West,
}

impl Site {
    pub const BOTH: [Self; 2] = [Self::East, Self::West];

    pub fn other(self) -> Self {
        Self::BOTH[1 - self as usize]
    }

    pub fn host(self, broker: BrokerId) -> HostId {
        self as HostId * 20 + broker.0
    }
}

/// The bytes that a sender may have in flight or unread at the receiver.
const WINDOW_BYTES: usize = 64 << 10;

/// How often the user timeouts of partitioned connections are checked, which visits every connection.
const TIMEOUT_CHECK_MS: u64 = 10;

/// Each run has a process of its own, and so its own value.
static PORT: AtomicU16 = AtomicU16::new(9092);

pub fn address(host: HostId) -> SocketAddr {
    ([10, 0, 0, host as u8], PORT.load(Relaxed)).into()
}

/// Gives every host a new address. Connections to the former ones are refused.
pub fn change_addresses() {
    PORT.fetch_add(1, Relaxed);
}

/// The active network faults, each with the simulated millisecond at which it ends.
#[derive(Debug, Default)]
pub struct NetworkFaults {
    /// Partitions in one direction, by sender and receiver.
    pub partitions: BTreeMap<(HostId, HostId), u64>,
    /// Brokers that the messages of the metadata quorum do not reach.
    pub metadata_delays: BTreeMap<HostId, u64>,
    /// Some segments take hundreds of milliseconds.
    pub jitter: u64,
    /// Some connections are reset.
    pub resets: u64,
    /// Controller requests and responses are delayed past their timeouts.
    pub controller_delays: u64,
    /// Some AddPartitionsToTxn and WriteTxnMarkers requests and responses are delayed.
    pub transaction_delays: u64,
    /// Some PeerShare requests and responses are delayed past their timeouts.
    pub share_delays: u64,
}

impl NetworkFaults {
    pub fn are_active(&self) -> bool {
        let ends =
            [self.jitter, self.resets, self.controller_delays, self.transaction_delays, self.share_delays];
        let of_hosts = self.partitions.values().chain(self.metadata_delays.values());
        ends.iter().chain(of_hosts).any(|end_ms| now_ms() < *end_ms)
    }

    fn delivery_ms(&self, to: HostId, api_key: Option<i16>) -> u64 {
        let now = now_ms();
        let is_of_transaction = [ApiKey::AddPartitionsToTxn, ApiKey::WriteTxnMarkers]
            .iter()
            .any(|key| api_key == Some(key.code()));
        let is_of_quorum =
            [ApiKey::PeerQuorum, ApiKey::PeerPoll].iter().any(|key| api_key == Some(key.code()));
        if is_of_quorum && let Some(&until) = self.metadata_delays.get(&to) {
            until
        } else if api_key == Some(ApiKey::PeerForward.code())
            && now < self.controller_delays
            && random_bool(0.4)
            || api_key == Some(ApiKey::PeerShare.code()) && now < self.share_delays && random_bool(0.1)
        {
            now + random_range(1..3_000)
        } else if now < self.jitter && random_bool(0.05)
            || now < self.transaction_delays && is_of_transaction && random_bool(0.3)
        {
            now + random_range(1..300)
        } else {
            now + random_range(1..3)
        }
    }
}

#[derive(Debug, Hash)]
enum Segment {
    Syn,
    SynAck,
    Data(Vec<u8>),
    Fin,
    Reset,
}

#[derive(Debug, Default)]
struct Endpoint {
    host: HostId,
    /// Segments on their way to this endpoint, with the earliest time of delivery.
    inbound: VecDeque<(u64, Segment)>,
    received: BytesMut,
    /// The bytes in `inbound` and `received`; at most [`WINDOW_BYTES`].
    unread_bytes: usize,
    is_established: bool,
    is_at_eof: bool,
    is_closed: bool,
    error: Option<ErrorKind>,
    user_timeout_ms: Option<u64>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Endpoint {
    fn wake(&mut self) {
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }

    fn fail(&mut self, error: ErrorKind) {
        self.error.get_or_insert(error);
        self.wake();
    }
}

#[derive(Debug, Default)]
struct Connection {
    /// The connecting side, then the accepting side.
    ends: [Endpoint; 2],
    /// The API of the latest request, by which faults select one kind of traffic.
    api_key: Option<i16>,
    /// The time that the distance between the two hosts adds to each segment.
    latency_ms: u64,
    partitioned_ms: u64,
}

impl Connection {
    fn send(&mut self, to: usize, segment: Segment, faults: &NetworkFaults) {
        let end = &mut self.ends[to];
        end.inbound.push_back((faults.delivery_ms(end.host, self.api_key) + self.latency_ms, segment));
    }

    fn receive(&mut self, side: usize, segment: Segment, faults: &NetworkFaults) {
        let end = &mut self.ends[side];
        match segment {
            Segment::Syn | Segment::Data(_) if end.is_closed => {
                return self.send(1 - side, Segment::Reset, faults);
            }
            Segment::Syn => return self.send(1 - side, Segment::SynAck, faults),
            Segment::SynAck => end.is_established = true,
            Segment::Data(bytes) => end.received.extend_from_slice(&bytes),
            Segment::Fin => end.is_at_eof = true,
            Segment::Reset => end.fail(ErrorKind::ConnectionReset),
        }
        end.wake();
    }

    fn close(&mut self, side: usize, faults: &NetworkFaults) {
        self.ends[side].is_closed = true;
        let is_aborted = !self.ends[side].received.is_empty() || self.ends[side].error.is_some();
        self.send(1 - side, if is_aborted { Segment::Reset } else { Segment::Fin }, faults);
    }

    fn count_partitioned_ms(&mut self) {
        self.partitioned_ms += TIMEOUT_CHECK_MS;
        for end in &mut self.ends {
            if end.error.is_none() && end.user_timeout_ms.is_some_and(|ms| ms <= self.partitioned_ms) {
                end.fail(ErrorKind::TimedOut);
            }
        }
    }
}

/// Connections that a listener has not accepted yet.
#[derive(Debug, Default)]
struct Backlog {
    connections: VecDeque<u64>,
    acceptor: Option<Waker>,
}

#[derive(Debug, Default)]
pub struct Network {
    pub faults: NetworkFaults,
    /// The one-way latency of each slow link, by the connecting and the accepting host.
    latencies_ms: BTreeMap<(HostId, HostId), u64>,
    connections: BTreeMap<u64, Connection>,
    /// The ids of connections with segments in flight, so that idle connections cost nothing.
    busy: Vec<u64>,
    next_id: u64,
    listeners: BTreeMap<HostId, Backlog>,
    trace: DefaultHasher,
}

pub type SharedNetwork = Arc<Mutex<Network>>;

impl Network {
    /// Slows the links between the racks of a cluster. The clients are close to every rack.
    pub fn separate_racks(&mut self, site: Site, shape: &Shape) {
        for from in shape.nodes() {
            for to in shape.nodes().filter(|to| shape.rack(*to) != shape.rack(from)) {
                self.latencies_ms.insert((site.host(from), site.host(to)), shape.round_trip_ms / 2);
            }
        }
    }

    /// Ends expired faults and delivers the segments that are due.
    pub fn tick(&mut self) {
        let now = now_ms();
        self.faults.partitions.retain(|_, until| now < *until);
        if !self.faults.partitions.is_empty() && now.is_multiple_of(TIMEOUT_CHECK_MS) {
            for connection in self.connections.values_mut() {
                let (a, b) = (connection.ends[0].host, connection.ends[1].host);
                if self.faults.partitions.contains_key(&(a, b))
                    || self.faults.partitions.contains_key(&(b, a))
                {
                    connection.count_partitioned_ms();
                } else {
                    connection.partitioned_ms = 0;
                }
            }
        }
        self.faults.metadata_delays.retain(|_, until| now < *until);
        let mut busy = std::mem::take(&mut self.busy);
        busy.sort_unstable();
        busy.dedup();
        busy.retain(|&id| self.deliver(id, now));
        self.busy = busy;
    }

    /// Returns whether the connection still has segments in flight.
    fn deliver(&mut self, id: u64, now: u64) -> bool {
        let Some(connection) = self.connections.get_mut(&id) else { return false };
        for side in 0..2 {
            let (from, to) = (connection.ends[1 - side].host, connection.ends[side].host);
            while !self.faults.partitions.contains_key(&(from, to))
                && let Some((_, segment)) = connection.ends[side].inbound.pop_front_if(|(at, _)| *at <= now)
            {
                (now, id, &segment).hash(&mut self.trace);
                match (&segment, self.listeners.get_mut(&to)) {
                    (Segment::Syn, None) => connection.ends[side].is_closed = true,
                    (Segment::Syn, Some(backlog)) => {
                        backlog.connections.push_back(id);
                        backlog.acceptor.take().into_iter().for_each(Waker::wake);
                    }
                    _ if now < self.faults.resets && random_bool(0.005) => {
                        connection.ends[side].fail(ErrorKind::ConnectionReset);
                    }
                    _ => {}
                }
                connection.receive(side, segment, &self.faults);
            }
        }
        if connection.ends.iter().all(|end| end.is_closed) {
            self.connections.remove(&id);
            return false;
        }
        connection.ends.iter().any(|end| !end.inbound.is_empty())
    }

    /// Blocks the direction from `from` to `to` for at least `duration_ms`.
    pub fn partition(&mut self, from: HostId, to: HostId, duration_ms: u64) {
        let until = self.faults.partitions.entry((from, to)).or_default();
        *until = (*until).max(now_ms() + duration_ms);
    }

    /// Resets both ends of every established connection. An attempt to connect is not refused.
    pub fn close_connections(&mut self) {
        for connection in self.connections.values_mut().filter(|connection| connection.ends[0].is_established)
        {
            connection.ends.iter_mut().for_each(|end| end.fail(ErrorKind::ConnectionReset));
        }
    }

    /// Replaces everything that `host` has in flight by a reset, as its kernel does not survive a power loss.
    pub fn discard_sent_by(&mut self, host: HostId) {
        for connection in self.connections.values_mut() {
            if let Some(side) = connection.ends.iter().position(|end| end.host == host) {
                let inbound = &mut connection.ends[1 - side].inbound;
                inbound.iter_mut().for_each(|(_, segment)| *segment = Segment::Reset);
            }
        }
    }

    /// A hash of every delivered byte and its time, which is equal in all runs of a seed.
    pub fn trace_hash(&self) -> u64 {
        self.trace.finish()
    }
}
