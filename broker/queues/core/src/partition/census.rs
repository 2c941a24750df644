//! Counts the jobs of a backlog that is too scattered to track, in constant memory.
//!
//! It has two results: the jobs that the share-partition has not examined, and the jobs, examined or not, whose delay
//! has not ended. Neither depends on acknowledgements, so each record is read only once.

use super::Notes;
use super::ranges::len;
use crate::{Config, Lookup};
use ottla_types::{Offset, TimestampMs};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// The end of a delay is rounded up to a multiple of this.
const BUCKET_MS: i64 = if cfg!(test) { 160 } else { 1_000 };
const MAX_BUCKETS: usize = if cfg!(test) { 16 } else { 1_024 };
const MAX_SPANS: usize = if cfg!(test) { 4 } else { 128 };
const ENTRY_BYTES: usize = 24;

const fn bucket_of(at: TimestampMs) -> TimestampMs {
    at.saturating_add(BUCKET_MS - 1) / BUCKET_MS * BUCKET_MS
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Span {
    end_offset: Offset,
    jobs: i64,
    /// The offsets that the log no longer has. They count as dead once the share-partition reaches them.
    missing: i64,
}

impl Span {
    /// A gap before `first_job` is older than the subscription.
    pub fn of(lookup: &Lookup, offsets: &Range<Offset>, config: &Config, first_job: Offset) -> Self {
        let subscribed = first_job.clamp(offsets.start, offsets.end)..offsets.end;
        let (jobs, missing) = match lookup {
            Lookup::Batch(batch) if !batch.may_have_had_jobs => (0, 0),
            Lookup::Batch(batch) if batch.is_compacted() || !config.selector.selects_all() => {
                let missing =
                    batch.infos(&subscribed).map_or(0, |records| len(&subscribed) - records.len() as i64);
                (batch.jobs(offsets).count() as i64, missing)
            }
            Lookup::Batch(_) => (len(offsets), 0),
            Lookup::Gap { .. } => (0, len(&subscribed)),
            Lookup::Deleted { .. } | Lookup::Pending | Lookup::Failed => (0, len(offsets)),
        };
        Self { end_offset: offsets.end, jobs, missing }
    }

    const fn followed_by(self, next: Self) -> Self {
        Self { jobs: self.jobs + next.jobs, missing: self.missing + next.missing, ..next }
    }
}

#[derive(Debug)]
pub(super) struct Census {
    /// The records from this offset on are not counted.
    pub end_offset: Offset,
    /// The unexamined jobs. Each span begins where the previous one ends.
    spans: VecDeque<Span>,
    /// The last span grows up to this many offsets.
    span_offsets: i64,
    /// The delayed jobs by their time, which is before `horizon`.
    buckets: BTreeMap<TimestampMs, i64>,
    horizon: TimestampMs,
    beyond_horizon: i64,
    first_delayed_offset: Offset,
}

impl Census {
    pub const fn starting_at(end_offset: Offset) -> Self {
        Self {
            end_offset,
            spans: VecDeque::new(),
            span_offsets: 1,
            buckets: BTreeMap::new(),
            horizon: TimestampMs::MAX,
            beyond_horizon: 0,
            first_delayed_offset: Offset::MAX,
        }
    }

    pub fn memory_bytes(&self) -> usize {
        (self.spans.len() + self.buckets.len()) * ENTRY_BYTES
    }

    /// True once jobs whose time was not kept may be due.
    pub const fn is_outdated(&self, now: TimestampMs) -> bool {
        now >= self.horizon
    }

    pub const fn has_delayed_before(&self, offset: Offset) -> bool {
        self.first_delayed_offset < offset
    }

    pub fn delayed(&self, now: TimestampMs) -> i64 {
        self.beyond_horizon + self.buckets.range(now + 1..).map(|(_, jobs)| jobs).sum::<i64>()
    }

    /// `offsets` begins at the first unexamined record. The result is exact if it ends where a span does.
    pub fn max_jobs_in(&self, offsets: &Range<Offset>, with_missing: bool) -> i64 {
        let mut start = offsets.start;
        let mut jobs = 0;
        for span in &self.spans {
            let of_span = span.jobs + if with_missing { span.missing } else { 0 };
            jobs += of_span.min(offsets.end - start).max(0);
            start = span.end_offset;
        }
        jobs + (offsets.end - start).max(0)
    }

    pub fn add_delayed(&mut self, at: TimestampMs, offset: Offset) {
        let bucket = bucket_of(at);
        self.first_delayed_offset = self.first_delayed_offset.min(offset);
        if bucket >= self.horizon {
            self.beyond_horizon += 1;
            return;
        }
        *self.buckets.entry(bucket).or_default() += 1;
        if self.buckets.len() > MAX_BUCKETS
            && let Some((latest, jobs)) = self.buckets.pop_last()
        {
            self.horizon = latest;
            self.beyond_horizon += jobs;
        }
    }

    /// Reports that a job has left the schedule before its time.
    pub fn remove_delayed(&mut self, at: TimestampMs, offset: Offset) {
        let bucket = bucket_of(at);
        let jobs = if bucket >= self.horizon {
            Some(&mut self.beyond_horizon)
        } else {
            self.buckets.get_mut(&bucket)
        };
        if let Some(jobs) = jobs.filter(|_| offset < self.end_offset) {
            *jobs = (*jobs - 1).max(0);
        }
    }

    /// Counts the delayed jobs of the next `offsets`.
    pub fn pass(
        &mut self,
        lookup: &Lookup,
        offsets: &Range<Offset>,
        reads_delays: bool,
        notes: &Notes,
        now: TimestampMs,
    ) {
        assert_eq!(offsets.start, self.end_offset, "the census skips or repeats records");
        self.end_offset = offsets.end;
        let (Lookup::Batch(batch), true) = (lookup, reads_delays) else { return };
        while self.buckets.first_key_value().is_some_and(|(at, _)| *at <= now) {
            self.buckets.pop_first();
        }
        for record in batch.jobs(offsets) {
            if let Some(at) = record.deliver_at.filter(|at| *at > now && !notes.is_withdrawn(record.offset)) {
                self.add_delayed(at, record.offset);
            }
        }
    }

    /// Counts the jobs that [`Self::pass`] has just passed, if the share-partition has not examined them.
    pub fn add_unexamined(&mut self, span: Span) {
        let last_start = self.spans.iter().rev().nth(1).map(|previous| previous.end_offset);
        let is_last_short = last_start.is_some_and(|start| span.end_offset - start <= self.span_offsets);
        match self.spans.back_mut() {
            Some(last) if is_last_short => *last = last.followed_by(span),
            _ => self.spans.push_back(span),
        }
        if self.spans.len() > MAX_SPANS {
            self.span_offsets = 2 * (span.end_offset - self.spans[0].end_offset) / MAX_SPANS as i64;
            let pairs = self.spans.make_contiguous().chunks(2);
            self.spans = pairs.filter_map(|pair| pair.iter().copied().reduce(Span::followed_by)).collect();
        }
    }

    /// Reports that the share-partition now tracks these records.
    pub fn subtract_examined(&mut self, examined: Span) {
        if let Some(first) = self.spans.front_mut() {
            first.jobs -= examined.jobs;
            first.missing -= examined.missing;
        }
        while self.spans.pop_front_if(|first| first.end_offset <= examined.end_offset).is_some() {}
    }
}
