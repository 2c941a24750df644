//! Ends or renews locks, and decides which failures a record is blamed for.
//!
//! A release names its record. A close, a crash or an expired lock is an *interruption*, which any of the member's
//! records may have caused. It gives a record up only if the lock was isolated.

use super::locks::Lock;
use super::ranges::{ALL, len};
use super::{Attempts, SharePartition, reason_of};
use crate::holder::{LockKind, Pin};
use crate::memory::GROWTH_PERCENT;
use crate::{Cause, Note, RecordState};
use ottla_groups_core::Refusal;
use ottla_types::jobs::MAX_RETRY_AFTER_MS;
use ottla_types::share::UNLIMITED_DELIVERIES;
use ottla_types::{ErrorCode, Offset, TimestampMs, Timestamps};
use std::ops::Range;
use std::sync::Arc;

/// A member that closes has usually just prefetched its records, so a record's first closes use no delivery.
const FORGIVEN_CLOSES: i8 = 6;
/// The members of a job queue hold few records, so a close tells more about each.
const FORGIVEN_CLOSES_OF_JOBS: i8 = 2;
/// A late acknowledgement is awaited for this long after the lock has expired.
pub const OVERDUE_MS: u64 = 12 * 3_600_000;

/// The retries of a share-partition keep no further reasons at this size. Letters have twice as much room.
const MAX_RETRY_REASON_BYTES: usize = 2 << 20;
const INTERRUPTED: &str = "A crash, a close or an expired lock has ended its last attempt.";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionEnd {
    /// The application has stopped, or has thrown an exception.
    Closed,
    /// The connection has broken.
    Failed,
    /// The broker has closed the connection for a reason of its own.
    Evicted,
}

/// Consecutive records with one type of acknowledgement for all, or one for each.
#[derive(Debug, Clone, Copy, Default)]
pub struct Acknowledgement<'a> {
    pub first_offset: Offset,
    pub last_offset: Offset,
    pub types: &'a [i8],
    /// Why the released or rejected records have failed.
    pub reason: Option<&'a str>,
    /// Replaces the backoff of the released records.
    pub retry_after_ms: Option<i64>,
}

/// Consecutive records of a batch that have the same type.
struct Run {
    offsets: Range<Offset>,
    kind: i8,
}

impl Acknowledgement<'_> {
    /// The consumer found no record at this offset.
    pub const GAP: i8 = 0;
    pub const ACCEPT: i8 = 1;
    pub const RELEASE: i8 = 2;
    pub const REJECT: i8 = 3;
    pub const RENEW: i8 = 4;

    /// Checks the form of one partition's acknowledgements. Only a request that announces it may renew.
    pub fn validate(all: &[Self], is_renewal: bool) -> Result<(), Refusal> {
        let (known, mut next) = (Self::GAP..=if is_renewal { Self::RENEW } else { Self::REJECT }, 0);
        let invalid = |message| Err(Refusal::new(ErrorCode::InvalidRequest, message));
        for Self { first_offset, last_offset, types, .. } in all.iter().copied() {
            if first_offset < next || !(first_offset..Offset::MAX).contains(&last_offset) {
                return invalid("The acknowledgement batches must ascend without overlap.");
            }
            next = last_offset + 1;
            if types.len() != 1 && types.len() as i64 != next - first_offset {
                return invalid("An acknowledgement batch needs one type, or one for each offset.");
            }
            if !types.iter().all(|kind| known.contains(kind)) {
                return invalid("An acknowledgement type is unknown, or is RENEW without IsRenewAck.");
            }
        }
        Ok(())
    }

    fn runs(&self) -> impl Iterator<Item = Run> {
        self.types.chunk_by(i8::eq).scan(self.first_offset, |next, run| {
            let end = if self.types.len() == 1 { self.last_offset + 1 } else { *next + run.len() as i64 };
            Some(Run { offsets: std::mem::replace(next, end)..end, kind: run[0] })
        })
    }
}

impl SharePartition {
    /// Applies validated acknowledgements, and returns whether they need a write. If the member lacks one of the
    /// locks, none is applied, as in Kafka, unless the group has job rules.
    pub fn acknowledge(
        &mut self,
        member: &str,
        all: &[Acknowledgement<'_>],
        is_closing: bool,
        now: Timestamps,
    ) -> Result<bool, Refusal> {
        self.handle_timeout(now);
        let runs = || all.iter().flat_map(Acknowledgement::runs);
        if !self.config.may_renew && runs().any(|run| run.kind == Acknowledgement::RENEW) {
            return Err(Refusal::new(
                ErrorCode::InvalidRecordState,
                "share.renew.acknowledge.enable is false for this group.",
            ));
        }
        let not_held = runs().find(|Run { offsets, kind }| {
            let held = self.acquired.held_by(member, offsets.clone())
                + self.overdue.held_by(member, offsets.clone());
            *kind != Acknowledgement::GAP && held < len(offsets)
        });
        if not_held.is_none() || self.config.has_job_rules {
            for (batch, Run { offsets, kind }) in
                all.iter().flat_map(|batch| batch.runs().map(move |run| (batch, run)))
            {
                self.apply(member, batch, Run { offsets: offsets.clone(), kind }, is_closing, now);
                if not_held.is_some() && kind == Acknowledgement::ACCEPT {
                    self.note_success(offsets);
                }
            }
            self.changed();
        }
        if let Some(Run { offsets, .. }) = not_held {
            let message = format!(
                "The member does not hold all of offsets {} to {}; a lock may have expired.",
                offsets.start,
                offsets.end - 1
            );
            return Err(Refusal::new(ErrorCode::InvalidRecordState, message));
        }
        Ok(runs().any(|run| run.kind != Acknowledgement::RENEW))
    }

    fn pin_holders(&self, offsets: Range<Offset>, is_selected: impl Fn(&Lock) -> bool) -> Vec<Pin> {
        let locks = self.acquired.within(offsets.clone()).chain(self.overdue.within(offsets));
        locks.filter(|(_, lock)| is_selected(lock)).map(|(_, lock)| Pin::new(&lock.holder)).collect()
    }

    fn apply(
        &mut self,
        member: &str,
        batch: &Acknowledgement<'_>,
        run: Run,
        is_closing: bool,
        now: Timestamps,
    ) {
        let Run { offsets, kind } = run;
        let _pins = (kind == Acknowledgement::RENEW).then(|| self.pin_holders(offsets.clone(), |_| true));
        let mut locks = self.acquired.take(offsets.clone(), |lock| lock.is_of(member));
        for (offsets, lock) in self.overdue.take(offsets, |lock| lock.is_of(member)) {
            if lock.has_succeeded {
                // The record is finished, whatever this member reports.
                if kind == Acknowledgement::RENEW {
                    self.overdue.insert(offsets, lock);
                }
                continue;
            }
            // The expiry has already counted this delivery, which a close does not undo.
            if kind != Acknowledgement::RELEASE || !is_closing {
                self.take_waiting(offsets.clone());
                locks.push((offsets, Lock { kind: LockKind::Ordinary, ..lock }));
            }
        }
        for (offsets, lock) in locks {
            let attempts = Attempts { count: lock.attempts.count + 1, ..lock.attempts };
            self.counters.accepted += len(&offsets) * i64::from(kind == Acknowledgement::ACCEPT);
            self.counters.released += len(&offsets) * i64::from(kind == Acknowledgement::RELEASE);
            match kind {
                // franz-go releases all prefetched records as it closes, and nothing tells those from failed ones.
                Acknowledgement::RELEASE if is_closing => self.close(offsets, &lock, now),
                Acknowledgement::RELEASE => {
                    let delay_ms = batch.retry_after_ms.filter(|_| self.config.has_notes);
                    let own_time = delay_ms.map(|ms| now.wall_ms + ms.clamp(0, MAX_RETRY_AFTER_MS));
                    self.note_failure(&offsets, batch.reason, own_time.is_some(), self.is_at_limit(attempts));
                    self.retry(offsets, attempts, own_time, now);
                }
                Acknowledgement::REJECT => {
                    self.note_failure(&offsets, batch.reason, false, true);
                    self.give_up(offsets, attempts.count, Cause::Rejected);
                }
                Acknowledgement::RENEW => self.lock(offsets, lock, now),
                _ => self.settle(offsets),
            }
        }
    }

    /// Replaces what is known about the previous failure.
    pub(super) fn note_failure(
        &mut self,
        offsets: &Range<Offset>,
        reason: Option<&str>,
        has_own_time: bool,
        is_dead: bool,
    ) {
        if !self.config.has_notes || reason.is_none() && !has_own_time && self.notes.ranges() == 0 {
            return;
        }
        let fits = |reason: &&str| {
            let bytes = self.notes.reason_bytes() + reason.len() * len(offsets) as usize;
            let has_room = bytes < MAX_RETRY_REASON_BYTES && self.charge.account.may_grow(GROWTH_PERCENT);
            has_room || is_dead && bytes < 2 * MAX_RETRY_REASON_BYTES
        };
        let reason =
            reason.map(reason_of).filter(|reason| !reason.is_empty()).filter(fits).map(Arc::<str>::from);
        self.change_notes(offsets.clone(), |note| Note { reason: reason.clone(), has_own_time, ..note });
    }

    /// Handles the refused ACCEPT of a member whose expired record another member has taken. A job that is longer than
    /// its lock would otherwise pass from member to member, succeed every time, and be given up.
    fn note_success(&mut self, offsets: Range<Offset>) {
        let _pins = self.pin_holders(offsets.clone(), |_| true);
        for (own, lock) in self.acquired.take(offsets.clone(), |lock| lock.attempts.interruptions > 0) {
            self.acquired.insert(own, Lock { has_succeeded: true, ..lock });
        }
        for (own, lock) in self.overdue.take(offsets.clone(), |_| true) {
            self.overdue.insert(own, Lock { has_succeeded: true, ..lock });
        }
        for (own, state) in self.tracked(offsets) {
            let is_unlocked = self.acquired.within(own.clone()).next().is_none();
            if is_unlocked && matches!(state, RecordState::Available { interruptions: 1.., .. }) {
                self.take_waiting(own.clone());
                self.finish_succeeded(own);
            }
        }
    }

    pub(super) fn finish_succeeded(&mut self, offsets: Range<Offset>) {
        self.counters.accepted += len(&offsets);
        self.settle(offsets);
    }

    /// Releases the records of a member whose session has ended.
    pub fn release_member(&mut self, member: &str, end: SessionEnd, now: Timestamps) {
        self.overdue.take(ALL, |lock| lock.is_of(member));
        for (offsets, lock) in self.acquired.take(ALL, |lock| lock.is_of(member)) {
            match end {
                SessionEnd::Closed => self.close(offsets, &lock, now),
                SessionEnd::Failed => {
                    self.counters.released += len(&offsets);
                    self.interrupt(offsets, &lock, now);
                }
                SessionEnd::Evicted if lock.has_succeeded => self.finish_succeeded(offsets),
                SessionEnd::Evicted => self.delay(offsets, lock.attempts, None),
            }
        }
        self.changed();
    }

    pub(super) fn expire_locks(&mut self, now: Timestamps) {
        let _pins = self.pin_holders(ALL, |lock| lock.deadline_ms <= now.now_ms);
        self.overdue.take(ALL, |lock| lock.deadline_ms <= now.now_ms);
        for (offsets, lock) in self.acquired.take(ALL, |lock| lock.deadline_ms <= now.now_ms) {
            self.counters.lock_expired += len(&offsets);
            if self.config.has_job_rules {
                let deadline_ms = lock.deadline_ms + OVERDUE_MS;
                self.overdue
                    .insert(offsets.clone(), Lock { kind: LockKind::Overdue, deadline_ms, ..lock.clone() });
            }
            self.interrupt(offsets, &lock, now);
        }
        let locks = self.acquired.within(ALL).chain(self.overdue.within(ALL));
        self.next_expiry_ms = locks.map(|(_, lock)| lock.deadline_ms).min().unwrap_or(u64::MAX);
    }

    fn close(&mut self, offsets: Range<Offset>, lock: &Lock, now: Timestamps) {
        let forgiven = if self.config.has_job_rules { FORGIVEN_CLOSES_OF_JOBS } else { FORGIVEN_CLOSES };
        if lock.has_succeeded || lock.attempts.interruptions >= forgiven {
            return self.interrupt(offsets, lock, now);
        }
        self.delay(
            offsets,
            Attempts { interruptions: lock.attempts.interruptions + 1, ..lock.attempts },
            None,
        );
    }

    /// A last attempt that was not isolated is repeated.
    fn interrupt(&mut self, offsets: Range<Offset>, lock: &Lock, now: Timestamps) {
        if lock.has_succeeded {
            return self.finish_succeeded(offsets);
        }
        let mut count = lock.attempts.count + 1;
        if lock.kind != LockKind::Isolated {
            count = count.min(self.config.delivery_limit - 1);
        }
        let attempts = Attempts { count, interruptions: lock.attempts.interruptions.saturating_add(1) };
        let is_dead = self.is_at_limit(attempts);
        self.note_failure(&offsets, is_dead.then_some(INTERRUPTED), false, is_dead);
        self.retry(offsets, attempts, None, now);
    }

    pub(super) const fn is_at_limit(&self, attempts: Attempts) -> bool {
        attempts.count >= self.config.delivery_limit && self.config.delivery_limit != UNLIMITED_DELIVERIES
    }

    /// `attempts` includes the delivery that has failed.
    fn retry(
        &mut self,
        offsets: Range<Offset>,
        attempts: Attempts,
        own_time: Option<TimestampMs>,
        now: Timestamps,
    ) {
        if self.is_at_limit(attempts) {
            return self.give_up(offsets, attempts.count, Cause::DeliveryLimit);
        }
        // The protocol cannot count further deliveries.
        let attempts = Attempts { count: attempts.count.min(i16::MAX - 1), ..attempts };
        self.delay(offsets, attempts, own_time.or_else(|| self.config.retry_at(attempts.count, now.wall_ms)));
    }
}
