//! Remembers when records arrived whose timestamps were already old, so that `retention.ms` also counts from then.
//!
//! Only a leader reads the clock for this. Every other copy of the records is told their time, and so does not restart
//! it. Like the [bounds](super::bounds), each arrival is the name of an empty file, which the next sync of the log makes
//! durable. A log whose producers use the current time has none.

use super::Log;
use crate::error::{AppendError, DiskError, IoContext};
use crate::names;
use crate::segment::remove_if_exists;
use ottla_records::BatchHeader;
use ottla_types::{Offset, TimestampMs};

/// Beyond this number, close arrivals are merged, which keeps some records a little longer.
const MAX_ARRIVALS: usize = 32;
/// An arrival is recorded to within a hundredth of `retention.ms`, but within these bounds.
const MIN_PRECISION_MS: i64 = 250;
const MAX_PRECISION_MS: i64 = 60_000;

/// The records from `offset` on count as no older than `time_ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Arrival {
    offset: Offset,
    time_ms: TimestampMs,
}

impl Arrival {
    pub fn parse(name: &str) -> Option<Self> {
        let (offset, time_ms) = name.strip_prefix(names::ARRIVAL)?.split_once('.')?;
        let arrival = Self { offset: offset.parse().ok()?, time_ms: time_ms.parse().ok()? };
        (arrival.file_name() == name).then_some(arrival)
    }

    fn file_name(self) -> String {
        format!("{}{}.{}", names::ARRIVAL, self.offset, self.time_ms)
    }
}

/// `arrivals` with `new` as the last one. Any that it replaces described records that were truncated.
fn extended(arrivals: &[Arrival], new: Arrival) -> Vec<Arrival> {
    let mut arrivals: Vec<_> = arrivals.iter().copied().filter(|old| old.offset < new.offset).collect();
    arrivals.push(new);
    while arrivals.len() > MAX_ARRIVALS {
        // A merge gives an arrival the time of its successor. The first one is exempt, or it might never expire.
        let gap_ms = |index: &usize| arrivals[index + 1].time_ms.saturating_sub(arrivals[index - 1].time_ms);
        let index = (1..arrivals.len() - 1).min_by_key(gap_ms).expect("there are more than two arrivals");
        let successor = arrivals.remove(index + 1);
        arrivals[index].time_ms = arrivals[index].time_ms.max(successor.time_ms);
    }
    arrivals
}

impl Log {
    /// The last time at which a record below `end_offset` arrived with an older timestamp, if that counts for retention.
    #[must_use]
    pub fn arrival_before(&self, end_offset: Offset) -> Option<TimestampMs> {
        let earlier = self.arrivals.iter().take_while(|arrival| arrival.offset < end_offset);
        earlier.map(|arrival| arrival.time_ms).max().filter(|_| self.config.counts_arrival)
    }

    /// Precedes the append of records whose original reports `time_ms` as its [`Self::arrival_before`] their end.
    pub fn record_arrival(&mut self, time_ms: TimestampMs) -> Result<(), AppendError> {
        self.check_not_offline()?;
        let offset = self.offsets.end();
        if !self.config.counts_arrival || self.arrival_before(offset + 1) >= Some(time_ms) {
            return Ok(());
        }
        self.check_space(self.claim)?;
        let stored = self.store_arrivals(extended(&self.arrivals, Arrival { offset, time_ms }));
        stored.map_err(|error| self.append_error(error))
    }

    /// Precedes a leader's append of `batches`, and records their arrival unless their timestamps are recent.
    pub(super) fn record_if_late(
        &mut self,
        batches: &[BatchHeader],
        now: TimestampMs,
    ) -> Result<(), AppendError> {
        let precision_ms = match self.config.retention_ms {
            ..0 => MAX_PRECISION_MS,
            retention_ms => (retention_ms / 100).clamp(MIN_PRECISION_MS, MAX_PRECISION_MS),
        };
        let is_old = |time_ms: TimestampMs| now.saturating_sub(time_ms) > precision_ms;
        let is_late = batches.iter().any(|batch| !batch.is_control() && is_old(batch.max_timestamp));
        if self.config.delete && is_late && self.arrival_before(self.offsets.end() + 1).is_none_or(is_old) {
            self.record_arrival(now)?;
        }
        Ok(())
    }

    /// Gives the copy in another log directory the arrivals of its original.
    pub(crate) fn inherit_arrivals(&mut self, original: &Self) -> Result<(), DiskError> {
        self.store_arrivals(original.arrivals.clone())
    }

    /// Forgets the arrivals that lie before the log and can no longer delay the deletion of a later record.
    pub(super) fn forget_expired_arrivals(&mut self, now: TimestampMs) -> Result<(), DiskError> {
        let (start, retention_ms) = (self.log_start_offset(), self.config.retention_ms);
        let has_expired =
            |arrival: &Arrival| (0..now.saturating_sub(arrival.time_ms)).contains(&retention_ms);
        let needed = self.arrivals.iter().filter(|arrival| arrival.offset >= start || !has_expired(arrival));
        self.store_arrivals(needed.copied().collect())
    }

    /// Creates the new files before it removes the old ones. A file that a crash leaves behind expires nothing early.
    fn store_arrivals(&mut self, arrivals: Vec<Arrival>) -> Result<(), DiskError> {
        if arrivals == self.arrivals {
            return Ok(());
        }
        self.sync.record_dir_change();
        let stored = self.replace_arrival_files(&arrivals);
        self.report_disk_error(stored)?;
        self.arrivals = arrivals;
        Ok(())
    }

    fn replace_arrival_files(&self, arrivals: &[Arrival]) -> Result<(), DiskError> {
        let disk = &**self.log_dir.disk();
        for new in arrivals.iter().filter(|new| !self.arrivals.contains(new)) {
            let path = self.dir.join(new.file_name());
            disk.create(&path).during("create", &path)?;
        }
        let mut obsolete = self.arrivals.iter().filter(|old| !arrivals.contains(old));
        obsolete.try_for_each(|old| remove_if_exists(disk, &self.dir.join(old.file_name())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merging_never_makes_a_record_older_and_delays_none_by_much() {
        const COUNT: i64 = 10_000;
        let all = (0..COUNT).map(|offset| Arrival { offset, time_ms: offset });
        let merged = all.fold(Vec::new(), |arrivals, new| extended(&arrivals, new));
        assert_eq!(merged.len(), MAX_ARRIVALS);
        for offset in 0..COUNT {
            let counted_ms = merged.iter().rfind(|arrival| arrival.offset <= offset).unwrap().time_ms;
            assert!((offset..offset + COUNT / 14).contains(&counted_ms), "{offset} counts from {counted_ms}");
        }
    }

    #[test]
    fn only_the_exact_name_of_an_arrival_is_parsed() {
        assert_eq!(Arrival::parse(".ottla_arrival.7.1000"), Some(Arrival { offset: 7, time_ms: 1_000 }));
        for name in [".ottla_arrival.7", ".ottla_arrival.07.1000", ".ottla_arrival.7.1000.tmp"] {
            assert_eq!(Arrival::parse(name), None);
        }
    }
}
