//! Ends or renews the locks of a member.

use super::SharePartition;
use super::ranges::{ALL, len};
use crate::group::{Refusal, Timestamps};
use crate::share::Cause;
use ottla_types::{ErrorCode, Offset};
use std::ops::Range;

/// Consecutive records with one type of acknowledgement for all, or one for each.
#[derive(Debug, Clone, Copy)]
pub struct Acknowledgement<'a> {
    pub first_offset: Offset,
    pub last_offset: Offset,
    pub types: &'a [i8],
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
        for Self { first_offset, last_offset, types } in all.iter().copied() {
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

    fn runs(&self) -> impl Iterator<Item = (Range<Offset>, i8)> {
        self.types.chunk_by(i8::eq).scan(self.first_offset, |next, run| {
            let end = if self.types.len() == 1 { self.last_offset + 1 } else { *next + run.len() as i64 };
            Some((std::mem::replace(next, end)..end, run[0]))
        })
    }
}

impl SharePartition {
    /// Applies all of the validated acknowledgements or none. Returns whether they need a write.
    pub fn acknowledge(
        &mut self,
        member: &str,
        all: &[Acknowledgement<'_>],
        counts_releases: bool,
        now: Timestamps,
    ) -> Result<bool, Refusal> {
        self.handle_timeout(now);
        let runs = || all.iter().flat_map(Acknowledgement::runs);
        for (offsets, kind) in runs().filter(|(_, kind)| *kind != Acknowledgement::GAP) {
            if kind == Acknowledgement::RENEW && !self.config.may_renew {
                return Err(Refusal::new(
                    ErrorCode::InvalidRecordState,
                    "share.renew.acknowledge.enable is false for this group.",
                ));
            }
            let held = self.acquired.within(offsets.clone()).filter(|(_, lock)| *lock.member == *member);
            if held.map(|(own, _)| len(&own)).sum::<i64>() < len(&offsets) {
                let (first, last) = (offsets.start, offsets.end - 1);
                let message = format!(
                    "The member does not hold all of offsets {first} to {last}; a lock may have expired."
                );
                return Err(Refusal::new(ErrorCode::InvalidRecordState, message));
            }
        }
        for (offsets, kind) in runs() {
            for (offsets, lock) in self.acquired.take(offsets, |lock| *lock.member == *member) {
                self.counters.accepted += len(&offsets) * i64::from(kind == Acknowledgement::ACCEPT);
                self.counters.released += len(&offsets) * i64::from(kind == Acknowledgement::RELEASE);
                match kind {
                    Acknowledgement::RELEASE if !counts_releases => {
                        self.available.insert(offsets, lock.count - 1)
                    }
                    Acknowledgement::RELEASE => self.retry(offsets, lock.count, now),
                    Acknowledgement::REJECT => self.give_up(offsets, lock.count, Cause::Rejected),
                    Acknowledgement::RENEW => self.lock(offsets, &lock.member, lock.count, now),
                    _ => self.dirty.insert(offsets),
                }
            }
        }
        self.changed();
        Ok(runs().any(|(_, kind)| kind != Acknowledgement::RENEW))
    }

    /// Releases the records of a member whose session has ended. Their delivery counts only if the member
    /// `has_failed`, because one that closes in good order has usually just prefetched them.
    pub fn release_member(&mut self, member: &str, has_failed: bool, now: Timestamps) {
        for (offsets, lock) in self.acquired.take(ALL, |lock| *lock.member == *member) {
            if has_failed {
                self.counters.released += len(&offsets);
                self.retry(offsets, lock.count, now);
            } else {
                self.available.insert(offsets, lock.count - 1);
            }
        }
        self.changed();
    }
}
