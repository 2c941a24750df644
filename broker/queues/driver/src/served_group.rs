//! A share group that has sessions on this broker. Its task exchanges the notices and the permits of its [`Dispatcher`].

use super::Queues;
use super::calls::{Call, Reply};
use super::sessions::SessionKey;
use futures::future::join_all;
use ottla_coordinator::StateTopic;
use ottla_queues_core::Account;
use ottla_queues_core::dispatch::{Demand, Dispatcher, Ledger, Members, Notice, Rules};
use ottla_types::{BrokerId, ErrorCode};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

const NOTICE_INTERVAL: Duration = Duration::from_millis(50);
/// An unchanged notice is repeated this often. A younger claim on a busy member is repeated in every round.
const REPEAT_INTERVAL: Duration = Duration::from_millis(400);
const PERMIT_INTERVAL: Duration = Duration::from_millis(100);
const MIN_PERMIT_INTERVAL: Duration = Duration::from_millis(20);
const UNUSED_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A broker that does not reply to a notice in this time is taken to have no locks, or it would stop the group.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// For a while, such a broker is then awaited only briefly.
const SILENCE_TIME: Duration = Duration::from_secs(3);
const SILENT_REPLY_TIMEOUT: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub struct ServedGroup {
    id: Arc<str>,
    pub(super) account: Arc<Account>,
    /// No other lock is acquired under this one.
    pub dispatcher: Mutex<Dispatcher>,
    /// Wakes the fetches that lack a permit, or that could not claim their member yet.
    pub room_freed: Notify,
    /// Each of these three wakes a loop of the task.
    pub claims_changed: Notify,
    pub(super) backlog_seen: Notify,
    pub permits_wanted: Notify,
}

impl ServedGroup {
    /// Passes on what a member's acknowledgements have freed.
    pub fn acknowledged(&self, member: &str, now_ms: u64) {
        if self.dispatcher.lock().owes_turn(member, now_ms) {
            self.claims_changed.notify_one();
        }
        self.offer_free_permit(now_ms);
    }

    pub fn offer_free_permit(&self, now_ms: u64) {
        if self.dispatcher.lock().free_permits(now_ms) > Some(0) {
            self.room_freed.notify_one();
        }
    }
}

/// The permits of a group that this broker coordinates, which are valid only while the same shard is loaded.
#[derive(Debug)]
pub(super) struct Permits {
    shard: Weak<ottla_groups::Shard>,
    ledger: Ledger,
}

impl Queues {
    pub fn rules_of(&self, group: &str) -> Rules {
        Rules::resolve(&self.broker.metadata.image(), &self.broker.config.static_settings, group)
    }

    pub fn serve_group(self: &Arc<Self>, id: &Arc<str>) -> Arc<ServedGroup> {
        let mut served = self.served.lock();
        if let Some(group) = served.get(id) {
            return group.clone();
        }
        let group = Arc::new(ServedGroup {
            id: id.clone(),
            account: self.quota.account(id),
            dispatcher: Mutex::new(Dispatcher::new(self.broker.config.node_id, self.rules_of(id))),
            room_freed: Notify::new(),
            claims_changed: Notify::new(),
            backlog_seen: Notify::new(),
            permits_wanted: Notify::new(),
        });
        served.insert(id.clone(), group.clone());
        ottla_runtime::spawn(self.clone().run_group(group.clone()));
        group
    }

    pub(super) fn update_rules(&self) {
        for (id, group) in self.served.lock().iter() {
            let rules = self.rules_of(id);
            group.dispatcher.lock().rules = rules;
            group.permits_wanted.notify_one();
        }
        self.permits.lock().retain(|id, _| self.rules_of(id).max_in_flight.is_some());
    }

    async fn run_group(self: Arc<Self>, group: Arc<ServedGroup>) {
        tokio::select! {
            biased;
            () = self.until_unused(&group) => {}
            () = self.send_notices(&group) => {}
            () = self.renew_permits(&group) => {}
        }
    }

    async fn until_unused(&self, group: &Arc<ServedGroup>) {
        loop {
            sleep(UNUSED_CHECK_INTERVAL).await;
            let mut served = self.served.lock();
            // The two references are those of the map and of this task.
            if Arc::strong_count(group) == 2 && group.dispatcher.lock().is_unused(self.broker.clock.now_ms())
            {
                served.remove(&group.id);
                return;
            }
        }
    }

    fn wake_members<'a>(&self, group: &Arc<str>, members: impl Iterator<Item = &'a Arc<str>>) {
        let sessions = self.sessions.lock();
        for member in members {
            sessions.wake(&SessionKey { group: group.clone(), member: member.clone() });
        }
    }

    /// The brokers that get notices.
    fn other_brokers(&self) -> Vec<BrokerId> {
        let image = self.broker.metadata.image();
        let running = image.data_brokers().filter(|broker| !broker.fenced);
        running.map(|broker| broker.id).filter(|id| *id != self.broker.config.node_id).collect()
    }

    async fn send_notices(self: &Arc<Self>, group: &ServedGroup) {
        let mut sent = Notice::default();
        let mut sent_at = Instant::now();
        let mut claimed_at = sent_at;
        let mut busy = Members::new();
        let mut has_changed = false;
        let mut silent = BTreeMap::new();
        loop {
            let has_backlog = self.of_group(&group.id).iter().any(|partition| partition.has_backlog());
            let now_ms = self.broker.clock.now_ms();
            let notice = group.dispatcher.lock().notice(has_backlog, now_ms);
            let is_empty = notice == Notice::default();
            if notice.claimed != sent.claimed {
                claimed_at = Instant::now();
            }
            let asks_again = !busy.is_empty() && (has_changed || claimed_at.elapsed() < REPEAT_INTERVAL);
            if notice != sent || asks_again || !is_empty && sent_at.elapsed() >= REPEAT_INTERVAL {
                sent_at = Instant::now();
                busy = Box::pin(self.broadcast(&group.id, &notice, &mut silent)).await;
                let confirmed = group.dispatcher.lock().handle_replies(&notice, &busy, now_ms);
                self.wake_members(&group.id, confirmed.iter());
                group.room_freed.notify_waiters();
                sent = notice;
            }
            has_changed = timeout(NOTICE_INTERVAL, group.claims_changed.notified()).await.is_ok();
            if is_empty && !has_backlog && !has_changed {
                tokio::select! {
                    biased;
                    () = group.claims_changed.notified() => {}
                    () = group.backlog_seen.notified() => {}
                }
            }
        }
    }

    /// Returns the claimed members that hold records elsewhere. `silent` has the times of recent timeouts.
    async fn broadcast(
        self: &Arc<Self>,
        group: &Arc<str>,
        notice: &Notice,
        silent: &mut BTreeMap<BrokerId, Instant>,
    ) -> Members {
        silent.retain(|_, since| since.elapsed() < SILENCE_TIME);
        let brokers = self.other_brokers();
        let calls = brokers.iter().map(|to| {
            let call = Call::Notice(group.clone(), self.broker.config.node_id, notice.clone());
            timeout(
                if silent.contains_key(to) { SILENT_REPLY_TIMEOUT } else { REPLY_TIMEOUT },
                self.ask(*to, call),
            )
        });
        let mut busy = Members::new();
        for (from, reply) in brokers.iter().zip(join_all(calls).await) {
            if let Ok(Ok(Reply::Busy(members))) = reply {
                silent.remove(from);
                busy.extend(members);
            } else {
                silent.entry(*from).or_insert_with(Instant::now);
            }
        }
        busy
    }

    pub(super) fn handle_notice(self: &Arc<Self>, id: &Arc<str>, from: BrokerId, notice: Notice) -> Members {
        let group = self.serve_group(id);
        let reaction = group.dispatcher.lock().handle_notice(from, notice, self.broker.clock.now_ms());
        self.wake_members(id, reaction.affected.iter());
        if reaction.is_notice_due {
            group.claims_changed.notify_one();
        }
        reaction.busy
    }

    async fn renew_permits(self: &Arc<Self>, group: &ServedGroup) {
        loop {
            group.permits_wanted.notified().await;
            while group.dispatcher.lock().rules.max_in_flight.is_some() {
                let asked_ms = self.broker.clock.now_ms();
                let demand = group.dispatcher.lock().demand(asked_ms);
                let call = Call::Permits(group.id.clone(), self.broker.config.node_id, demand);
                let reply =
                    timeout(REPLY_TIMEOUT, Box::pin(self.ask_group_coordinator(&group.id, call))).await;
                if let Ok(Ok(Reply::Permits(permits))) = reply {
                    group.dispatcher.lock().handle_permits(permits, asked_ms);
                    group.offer_free_permit(asked_ms);
                    if demand == Demand::default() {
                        break;
                    }
                }
                sleep(MIN_PERMIT_INTERVAL).await;
                _ = timeout(PERMIT_INTERVAL, group.permits_wanted.notified()).await;
            }
        }
    }

    pub(super) async fn ask_group_coordinator(
        self: &Arc<Self>,
        group: &str,
        call: Call,
    ) -> Result<Reply, ErrorCode> {
        let to = StateTopic::GROUPS.coordinator_of(&self.broker.metadata.image(), group)?;
        self.ask(to, call).await
    }

    pub(super) fn grant_permits(
        &self,
        group: &Arc<str>,
        to: BrokerId,
        demand: Demand,
    ) -> Result<i64, ErrorCode> {
        let shard = Arc::downgrade(&self.broker.groups.shard_of(&self.broker.metadata.image(), group)?);
        // The caller's metadata may be ahead.
        let limit = self.rules_of(group).max_in_flight.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let now_ms = self.broker.clock.now_ms();
        let new = || Permits { shard: shard.clone(), ledger: Ledger::new(now_ms) };
        let mut all = self.permits.lock();
        let permits = all.entry(group.clone()).or_insert_with(new);
        if !permits.shard.ptr_eq(&shard) {
            *permits = new();
        }
        Ok(permits.ledger.grant(to, demand, limit, now_ms))
    }
}
