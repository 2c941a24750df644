//! Decides how many records a member may take from one broker, across the partitions of its group, and how long its
//! fetch may wait. Nothing here is stored, because locks are not.
//!
//! A fetch consists of *attempts*, each of which visits the partitions once with a [`Ticket`].

mod notices;
mod permits;

pub use notices::{Members, Notice, Reaction};
pub use permits::{Demand, Ledger};

use super::holder::LockKind;
use super::{Holder, Need, group_value};
use notices::{Claim, Received};
use ottla_metadata::{Image, StaticSettings};
use ottla_types::BrokerId;
use ottla_types::share::{JOB_RULES, KEY_ORDER, MAX_IN_FLIGHT, PREFETCH};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

/// The default of all clients. A client that asks for fewer records has a reason.
const DEFAULT_MAX_RECORDS: i64 = 500;
/// The waits of a fetch whose member should turn to something else.
const SHORT_WAIT_MS: u64 = 1;
const MEDIUM_WAIT_MS: u64 = 50;
/// One job wakes all idle members, but only this many claims await their first replies at a time.
const MAX_NEW_CLAIMS: usize = 4;
/// A member that has lacked a permit counts as demand for this long.
const DEMAND_MS: u64 = 300;
/// The permits that all waiting SQS workers ask for, which is the most that one request takes.
const LEASE_DEMAND: i64 = 10;

/// The settings that apply to all partitions of a group together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Rules {
    pub has_job_rules: bool,
    pub is_ordered: bool,
    pub member_max_records: Option<i64>,
    pub max_in_flight: Option<i64>,
}

impl Rules {
    #[must_use]
    pub fn resolve(image: &Image, file: &StaticSettings, group_id: &str) -> Self {
        let flag = |key| group_value(image, file, group_id, key).eq_ignore_ascii_case("true");
        let limit = |key| group_value(image, file, group_id, key).parse().ok().filter(|limit| *limit > 0);
        Self {
            has_job_rules: flag(JOB_RULES),
            is_ordered: flag(KEY_ORDER),
            member_max_records: limit(PREFETCH),
            max_in_flight: limit(MAX_IN_FLIGHT),
        }
    }
}

/// A member with a session on this broker.
#[derive(Debug)]
struct Worker {
    holder: Arc<Holder>,
    /// The fetches and the attempts in progress that may get records. A cancelled fetch can overlap with the next one.
    fetches: usize,
    attempts: usize,
    /// The times at which the last fetch ended, and at which the member last got records.
    fetched_ms: u64,
    granted_ms: u64,
    wants_permit_until_ms: u64,
    claim: Option<Claim>,
    is_summoned: bool,
}

/// What a fetch asks for.
#[derive(Debug, Clone, Copy)]
pub struct Fetch {
    pub max_records: i64,
    /// The mode is `record_limit`, in which a client also fetches from one broker at a time.
    pub is_exact: bool,
    /// Other brokers lead some of the member's partitions. This matters only in the other mode.
    pub has_other_leaders: bool,
}

/// The public fields mean the same as in [`super::Limits`].
#[derive(Debug)]
pub struct Ticket {
    pub holder: Arc<Holder>,
    pub hard_max_records: i64,
    pub is_isolated: bool,
    permits: i64,
    /// Only a claim keeps the member from getting an ordinary record.
    lacks_turn: bool,
}

impl Ticket {
    const fn may_get_records(&self) -> bool {
        self.hard_max_records > 0 || self.is_isolated
    }
}

/// What the driver has to do after an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Followup {
    /// Send the notice. Then the fetch may succeed.
    Notify,
    AskForPermits,
}

#[derive(Debug)]
pub struct Dispatcher {
    broker: BrokerId,
    pub rules: Rules,
    workers: BTreeMap<Arc<str>, Worker>,
    received: Received,
    /// The time of the latest claim that this broker knows.
    logical_time: u64,
    has_backlog: bool,
    locks: Arc<AtomicI64>,
    /// The most locks since the last [`Self::demand`].
    peak_locks: i64,
    permits: i64,
    permits_until_ms: u64,
    /// The permits of the attempts in progress.
    reserved_permits: i64,
    /// Until this time, an SQS worker counts as waiting for permits.
    lease_wanted_until_ms: u64,
}

impl Dispatcher {
    #[must_use]
    pub fn new(broker: BrokerId, rules: Rules) -> Self {
        Self {
            broker,
            rules,
            workers: BTreeMap::new(),
            received: Received::default(),
            logical_time: 0,
            has_backlog: false,
            locks: Arc::default(),
            peak_locks: 0,
            permits: 0,
            permits_until_ms: 0,
            reserved_permits: 0,
            lease_wanted_until_ms: 0,
        }
    }

    pub fn open_session(&mut self, member: &Arc<str>) {
        let worker = Worker {
            holder: Holder::new(member.clone(), self.locks.clone()),
            fetches: 0,
            attempts: 0,
            fetched_ms: 0,
            granted_ms: 0,
            wants_permit_until_ms: 0,
            claim: None,
            is_summoned: false,
        };
        self.workers.insert(member.clone(), worker);
    }

    /// No client repeats a refused acknowledgement, so its locks must no longer keep other records from the member.
    pub fn forget_records(&mut self, member: &Arc<str>) {
        if self.workers.contains_key(member) {
            self.open_session(member);
        }
    }

    pub fn close_session(&mut self, member: &str) {
        self.workers.remove(member);
    }

    #[must_use]
    pub fn has_records(&self, member: &str) -> bool {
        self.workers.get(member).is_some_and(|worker| worker.holder.records() > 0)
    }

    #[must_use]
    pub fn is_unused(&self, now_ms: u64) -> bool {
        self.workers.is_empty() && self.received.in_force(now_ms).next().is_none()
    }

    pub fn begin_fetch(&mut self, member: &str) {
        if let Some(worker) = self.workers.get_mut(member) {
            worker.fetches += 1;
        }
    }

    pub fn end_fetch(&mut self, member: &str, now_ms: u64) {
        if let Some(worker) = self.workers.get_mut(member) {
            worker.fetches = worker.fetches.saturating_sub(1);
            worker.fetched_ms = now_ms;
        }
    }

    /// Returns `None` if the member may take nothing now.
    pub fn begin_attempt(&mut self, member: &str, fetch: Fetch, now_ms: u64) -> Option<Ticket> {
        let rival = self.received.first_claim(member, now_ms);
        let free_permits = self.free_permits(now_ms);
        let takes_turns =
            self.rules.member_max_records == Some(1) && fetch.has_other_leaders && !fetch.is_exact;
        let worker = self.workers.get_mut(member)?;
        let held = worker.holder.records();
        // A client that prefetches also fetches from all brokers at once.
        worker.is_summoned &= held == 0;
        let room = self.rules.member_max_records.map_or(i64::MAX, |limit| limit - held);
        if room <= 0 || worker.holder.has(LockKind::Isolated) || worker.holder.has(LockKind::Overdue) {
            return None;
        }
        let requested = match fetch.max_records {
            _ if fetch.is_exact || self.rules.has_job_rules => fetch.max_records,
            ..=1 => fetch.max_records,
            2..DEFAULT_MAX_RECORDS => 2 * fetch.max_records,
            _ => i64::MAX,
        };
        let allowed = requested.min(room).min(free_permits.unwrap_or(i64::MAX));
        if worker.owes_turn(rival) {
            worker.claim = None;
        }
        let has_turn = worker.has_turn(rival, now_ms);
        let may_take_ordinary =
            if takes_turns { has_turn } else { worker.claim.is_none() && rival.is_none() };
        let mut ticket = Ticket {
            holder: worker.holder.clone(),
            hard_max_records: if may_take_ordinary { allowed } else { 0 },
            is_isolated: has_turn && held == 0 && allowed > 0,
            permits: 0,
            lacks_turn: takes_turns && !has_turn && allowed > 0,
        };
        if ticket.may_get_records() {
            ticket.permits = free_permits.map_or(0, |_| allowed);
            worker.attempts += 1;
            self.reserved_permits += ticket.permits;
        }
        Some(ticket)
    }

    /// `need` is the greatest that a partition has reported.
    pub fn end_attempt(
        &mut self,
        ticket: &Ticket,
        has_records: bool,
        need: Option<Need>,
        now_ms: u64,
    ) -> Option<Followup> {
        self.reserved_permits -= ticket.permits;
        self.peak_locks = self.peak_locks.max(self.locks.load(SeqCst));
        let has_permits = self.valid_permits(now_ms) > 0;
        let wants_claim = need == Some(Need::Isolation) || need.is_some() && ticket.lacks_turn;
        let may_claim = wants_claim && self.may_claim();
        let member = &ticket.holder.member;
        let worker = self.workers.get_mut(member).filter(|worker| worker.holder == ticket.holder)?;
        worker.attempts -= usize::from(ticket.may_get_records());
        if let Some(claim) = &mut worker.claim {
            claim.wanted_ms = now_ms;
            claim.is_used |= has_records;
        }
        if has_records {
            worker.granted_ms = now_ms;
            worker.wants_permit_until_ms = 0;
            return None;
        }
        let has_asked = now_ms < worker.wants_permit_until_ms;
        worker.is_summoned &= wants_claim;
        worker.wants_permit_until_ms = need.map_or(0, |_| now_ms + DEMAND_MS);
        if may_claim && worker.claim.is_none() {
            self.logical_time += 1;
            let rank = (self.logical_time, self.broker);
            worker.claim = Some(Claim { rank, confirmed_until_ms: None, wanted_ms: now_ms, is_used: false });
            return Some(Followup::Notify);
        }
        if worker.claim.take_if(|_| !wants_claim).is_some() {
            return Some(Followup::Notify);
        }
        let lacks_permit = self.rules.max_in_flight.is_some() && need.is_some();
        (lacks_permit && (!has_asked || !has_permits)).then_some(Followup::AskForPermits)
    }

    fn may_claim(&self) -> bool {
        let claims = self.workers.values().filter_map(|worker| worker.claim);
        claims.filter(|claim| claim.confirmed_until_ms.is_none()).count() < MAX_NEW_CLAIMS
    }

    /// Whether this broker has a claim on the member, whose turn then wakes its fetch.
    #[must_use]
    pub fn is_claimed(&self, member: &str) -> bool {
        self.workers.get(member).is_some_and(|worker| worker.claim.is_some())
    }

    /// Limits the wait of a fetch that has found nothing.
    #[must_use]
    pub fn max_wait_ms(&self, member: &str, now_ms: u64) -> Option<u64> {
        let worker = self.workers.get(member)?;
        let is_claimed_elsewhere = self.received.first_claim(member, now_ms).is_some();
        let awaits_acknowledgements =
            self.rules != Rules::default() || worker.claim.is_some() || is_claimed_elsewhere;
        if awaits_acknowledgements && worker.holder.records() > 0 {
            // A client that prefetches sends its acknowledgements only after this fetch. This delays them by at most a
            // quarter of the job's duration, with few requests for a long job.
            return Some((now_ms.saturating_sub(worker.granted_ms) / 4).max(SHORT_WAIT_MS));
        }
        let is_summoned = self.received.in_force(now_ms).any(|(_, notice)| notice.summoned.contains(member));
        is_summoned.then_some(if self.has_backlog || worker.claim.is_some() {
            MEDIUM_WAIT_MS
        } else {
            SHORT_WAIT_MS
        })
    }

    const fn valid_permits(&self, now_ms: u64) -> i64 {
        if now_ms < self.permits_until_ms { self.permits } else { 0 }
    }

    /// Returns `None` if the group has no limit.
    #[must_use]
    pub fn free_permits(&self, now_ms: u64) -> Option<i64> {
        let permits = self.valid_permits(now_ms).min(self.rules.max_in_flight?);
        Some((permits - self.locks.load(SeqCst) - self.reserved_permits).max(0))
    }

    /// The number of locks, to which the share-partitions add their leases.
    #[must_use]
    pub fn lock_counter(&self) -> Arc<AtomicI64> {
        self.locks.clone()
    }

    /// Reserves permits for up to `wanted` leases, until [`Self::end_leasing`].
    pub fn begin_leasing(&mut self, wanted: i64, now_ms: u64) -> i64 {
        let permits = self.free_permits(now_ms).map_or(wanted, |free| free.min(wanted));
        self.reserved_permits += permits;
        permits
    }

    /// `is_lacking` says that a due job has found no permit.
    pub fn end_leasing(&mut self, permits: i64, is_lacking: bool, now_ms: u64) {
        self.reserved_permits -= permits;
        self.peak_locks = self.peak_locks.max(self.locks.load(SeqCst));
        if is_lacking {
            self.lease_wanted_until_ms = now_ms + DEMAND_MS;
        }
    }

    pub fn demand(&mut self, now_ms: u64) -> Demand {
        let locks = self.locks.load(SeqCst);
        let waiting = self.workers.values().filter(|worker| now_ms < worker.wants_permit_until_ms).count();
        Demand {
            held: self.valid_permits(now_ms).max(locks + self.reserved_permits),
            wanted: std::mem::take(&mut self.peak_locks).max(locks)
                + waiting as i64
                + LEASE_DEMAND * i64::from(now_ms < self.lease_wanted_until_ms),
        }
    }

    /// Takes the reply to the [`Self::demand`] of `asked_ms`.
    pub const fn handle_permits(&mut self, permits: i64, asked_ms: u64) {
        self.permits = permits;
        self.permits_until_ms = asked_ms + permits::LEASE_MS;
    }
}
