//! Lists the jobs that are not dead, and lets an administrator cancel them or make them due.

use super::{Attempts, STEP_BYTES, SharePartition, SurveyStep, Wait};
use crate::log::{Metered, RecordInfo};
use crate::{Log, LogBatch, Lookup, Note, Scan};
use ottla_types::jobs::{Job, JobId, JobState, Verb};
use ottla_types::{ApiError, ErrorCode, Offset, TimestampMs, Timestamps};
use rangemap::RangeSet;
use std::ops::Range;

/// Where an unfinished job is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    Locked,
    Leased(Attempts, TimestampMs),
    /// The time is 0 for a job that is available or behind its key.
    Waiting(Attempts, TimestampMs),
    Scheduled(TimestampMs),
    Unexamined(TimestampMs),
}

impl Place {
    const fn state(self, now: TimestampMs) -> JobState {
        match self {
            Self::Locked | Self::Leased(..) => JobState::Running,
            Self::Waiting(_, at) | Self::Scheduled(at) | Self::Unexamined(at) if at > now => {
                JobState::Delayed
            }
            _ => JobState::Due,
        }
    }
}

enum Stop {
    Waits,
    Refused(ApiError),
}

impl From<Wait> for Stop {
    fn from(_: Wait) -> Self {
        Self::Waits
    }
}

impl SharePartition {
    /// Does a bounded part of a request. A change counts once the next write is stored.
    pub fn manage(
        &mut self,
        scan: &mut Scan,
        log: &mut impl Log,
        now: Timestamps,
    ) -> Result<SurveyStep, ApiError> {
        self.handle_timeout(now);
        scan.end_at(self.visible_end);
        if scan.request.verb == Verb::Purge {
            self.purge(scan, now.wall_ms);
        }
        let log = &mut Metered::new(log);
        let mut result = Ok(());
        while result.is_ok() && !scan.is_done() && log.bytes < STEP_BYTES {
            result = self.visit_batch(scan, log, now);
        }
        self.changed();
        match result {
            Ok(()) if scan.is_done() => Ok(SurveyStep::Done),
            Ok(()) => Ok(SurveyStep::Continues),
            Err(Stop::Waits) => Ok(SurveyStep::Waits),
            Err(Stop::Refused(error)) => Err(error),
        }
    }

    /// Running jobs and those that await their letters stay. So do those after the requested offsets, or a request that
    /// arrives late would drop the jobs that were produced since its client had given up.
    fn purge(&mut self, scan: &mut Scan, now: TimestampMs) {
        let end = scan.page.rest.end;
        let ends_leases = scan.request.ends_leases;
        let unfinished = |this: &Self| {
            this.counts(now).available
                + this.counts(now).delayed
                + this.leased.records() * i64::from(ends_leases)
        };
        let before = unfinished(self);
        scan.page.rest.start = end;
        if scan.request.is_dry_run {
            return scan.page.tally.count(&scan.request.at, before.unsigned_abs());
        }
        let since = scan.request.previewed_at.unwrap_or(TimestampMs::MAX);
        let spared = self.notes.returned(0..end).filter(|(_, letter)| letter.at_ms > since);
        let spared: RangeSet<_> = spared.map(|(offsets, _)| offsets).collect();
        for others in spared.gaps(&(0..end)) {
            for (offsets, _) in self.take_waiting(others) {
                self.settle(offsets);
            }
        }
        for (offsets, _) in self.leased.take(0..end, |_| ends_leases) {
            self.settle(offsets);
        }
        self.schedule.drop_before(end);
        if self.end_offset < end {
            self.dirty.insert(self.end_offset..end);
            self.end_offset = end;
        }
        self.is_touched = true;
        self.read_again();
        scan.page.tally.count(&scan.request.at, (before - unfinished(self)).max(0).unsigned_abs());
    }

    /// The first offset from `from` on that may have a job in this state.
    fn next_candidate(&self, state: JobState, from: Offset, now: TimestampMs) -> Option<Offset> {
        let scheduled = self.schedule.position().map(|position| position.first_offset.max(from));
        let unexamined = Some(self.end_offset.max(from));
        let waiting =
            [self.available.first_from(from), self.behind_key.first_from(from)].into_iter().flatten().min();
        let firsts = match state {
            JobState::Running => [self.first_running_from(from), None, None, None],
            JobState::Due => {
                [waiting, scheduled.filter(|_| !self.schedule.is_all_waiting(now)), unexamined, None]
            }
            JobState::Delayed => [
                self.delayed.first_from(from),
                scheduled,
                unexamined.filter(|_| self.may_have_unexamined_delays(now)),
                waiting.filter(|offset| self.reopened().contains(offset)),
            ],
            JobState::Dead => [None; 4],
        };
        firsts.into_iter().flatten().min()
    }

    fn may_have_unexamined_delays(&self, now: TimestampMs) -> bool {
        self.reads_delays() && (self.census.end_offset < self.visible_end || self.census.delayed(now) > 0)
    }

    fn place_of(&self, record: &RecordInfo, now: TimestampMs) -> Option<Place> {
        let offsets = record.offset..record.offset + 1;
        if record.offset >= self.end_offset {
            let has_expired = self.config.expires_at(record).is_some_and(|at| now > at);
            let at = record.deliver_at.filter(|_| self.reads_delays()).unwrap_or(0);
            return (!has_expired).then_some(Place::Unexamined(at));
        }
        let mut ready = self.available.within(offsets.clone()).chain(self.behind_key.within(offsets.clone()));
        if let Some((_, attempts)) = ready.next() {
            Some(Place::Waiting(*attempts, 0))
        } else if let Some((_, &(attempts, at))) = self.delayed.within(offsets.clone()).next() {
            Some(Place::Waiting(attempts, at))
        } else if let Some((_, &(attempts, until))) = self.leased.within(offsets.clone()).next() {
            Some(Place::Leased(attempts, until))
        } else if self.acquired.within(offsets).next().is_some() {
            Some(Place::Locked)
        } else {
            self.scheduled_at(record).map(Place::Scheduled)
        }
    }

    fn visit_batch(&mut self, scan: &mut Scan, log: &mut impl Log, now: Timestamps) -> Result<(), Stop> {
        let rest = scan.page.rest.clone();
        let Some(start) =
            self.next_candidate(scan.request.state, rest.start, now.wall_ms).filter(|at| *at < rest.end)
        else {
            scan.page.rest.start = rest.end;
            return Ok(());
        };
        let (lookup, end) = self.look_up(log, start)?;
        let offsets = start..end.min(rest.end);
        scan.page.rest.start = offsets.end;
        let Lookup::Batch(batch) = lookup else { return Ok(()) };
        self.retire(&batch, offsets.start..offsets.end.min(self.end_offset), 0, now.wall_ms);
        let visited = self.visit_records(scan, &batch, &offsets, now);
        let Some(unexamined) = visited.inspect_err(|_| scan.page.rest.start = start)? else { return Ok(()) };
        // Only an examined job can be changed, so the next visit begins with it.
        scan.page.rest.start = unexamined;
        if !self.has_room() || !self.has_room_for_keys() {
            return Err(no_room("The job is too deep in the backlog to be changed now."));
        }
        Ok(self.advance(log, now.wall_ms)?)
    }

    /// Returns the offset of a selected job that cannot be changed yet.
    fn visit_records(
        &mut self,
        scan: &mut Scan,
        batch: &LogBatch,
        offsets: &Range<Offset>,
        now: Timestamps,
    ) -> Result<Option<Offset>, Stop> {
        let unreadable = || {
            let message = format!("The records at offset {} cannot be read.", offsets.start);
            Stop::Refused(ApiError::new(ErrorCode::CorruptMessage, message))
        };
        let records = batch.records().ok_or_else(unreadable)?;
        let mut contents = batch.located(&records);
        for info in batch.jobs(offsets) {
            if scan.is_full() {
                scan.page.rest.start = info.offset;
                break;
            }
            let place = self.place_of(info, now.wall_ms);
            let Some(place) = place.filter(|place| place.state(now.wall_ms) == scan.request.state) else {
                continue;
            };
            let (_, record) = contents.find(|(offset, _)| *offset == info.offset).ok_or_else(unreadable)?;
            let id = JobId { at: scan.request.at.clone(), offset: info.offset };
            if !scan.selects(&id, &record) {
                continue;
            }
            if scan.request.verb == Verb::List {
                self.describe(scan.list(id, &record, info.timestamp), place, now);
            } else if scan.request.is_change() {
                if matches!(place, Place::Unexamined(_)) {
                    return Ok(Some(info.offset));
                }
                self.change(info, place, scan.request.verb)?;
            }
            scan.page.tally.count(&scan.request.at, 1);
            scan.take_room();
        }
        Ok(None)
    }

    fn describe(&self, job: &mut Job, place: Place, now: Timestamps) {
        let offset = job.id.offset;
        let mut attempts = Attempts::default();
        if let Place::Waiting(own, _) = place {
            attempts = own;
        }
        job.attempts = attempts.count;
        if let Place::Waiting(_, at) | Place::Scheduled(at) | Place::Unexamined(at) = place {
            job.next_at = Some(at).filter(|at| *at > now.wall_ms);
        }
        if let Some((_, lock)) = self.acquired.within(offset..offset + 1).next() {
            attempts = lock.attempts;
            job.attempts = attempts.count + 1;
            job.next_at = Some(now.wall_ms + lock.deadline_ms.saturating_sub(now.now_ms) as i64);
            job.worker = Some(lock.holder.member.to_string());
        }
        if let Place::Leased(own, until) = place {
            attempts = Attempts { count: own.count - 1, ..own };
            job.attempts = own.count;
            job.next_at = Some(until);
            job.worker = Some("SQS".to_owned());
        }
        let reason = self.notes.at(offset).and_then(|note| note.reason.as_deref());
        job.error = reason.map(str::to_owned).or_else(|| match attempts {
            Attempts { count: 0, interruptions: 0 } => None,
            Attempts { interruptions: 0, .. } => Some("Its worker has released it.".to_owned()),
            Attempts { interruptions, .. } => Some(format!(
                "A crash, a close or an expired lock has ended {interruptions} of its deliveries."
            )),
        });
    }

    /// Makes a record available if it waits in the schedule.
    pub(super) fn unschedule(&mut self, record: &RecordInfo) -> Result<(), Wait> {
        let Some(at) = self.scheduled_at(record) else { return Ok(()) };
        self.change(record, Place::Scheduled(at), Verb::Retry).map_err(|_| Wait::Pause)
    }

    fn change(&mut self, record: &RecordInfo, place: Place, verb: Verb) -> Result<(), Stop> {
        let offsets = record.offset..record.offset + 1;
        if self.ranges().max(self.notes.ranges()) >= self.max_split_ranges() {
            return Err(no_room("The queue tracks too many scattered jobs to change single ones."));
        }
        let mut attempts = Attempts::default();
        if let Place::Scheduled(at) = place {
            self.schedule.withdraw((at, record.offset));
            self.census.remove_delayed(at, record.offset);
        } else if let Some((_, own)) = self.take_waiting(offsets.clone()).pop() {
            attempts = own;
        }
        let is_withdrawn = record.deliver_at.is_some() && attempts == Attempts::default();
        self.change_notes(offsets.clone(), |note| Note {
            has_own_time: false,
            is_withdrawn: note.is_withdrawn || is_withdrawn,
            ..note
        });
        if verb == Verb::Retry {
            self.delay(offsets, attempts, None)
        } else {
            self.settle(offsets)
        }
        Ok(())
    }
}

fn no_room(cause: &str) -> Stop {
    let message = format!("{cause} Let the workers finish some jobs first, or purge the queue.");
    Stop::Refused(ApiError::new(ErrorCode::PolicyViolation, message))
}
