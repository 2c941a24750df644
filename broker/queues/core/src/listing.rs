//! The progress of one request that lists or changes jobs, whether they are dead or alive.

use super::Filter;
use ottla_records::RecordRef;
use ottla_types::jobs::{Excerpt, Job, JobId, JobState, JobsPage, JobsRequest, Verb};
use ottla_types::share::DEAD_LETTER_HEADER_PREFIX;
use ottla_types::{ApiError, ErrorCode, Offset, TimestampMs};

/// One request lists or changes at most this many jobs.
const MAX_LISTED: u64 = 1_000;
const MAX_CHANGED: u64 = if cfg!(test) { 7 } else { 5_000 };
/// A page ends at about this size.
const PAGE_BYTES: usize = 512 << 10;
/// A listed job has this much of its key, of its value, and of all its headers.
const EXCERPT_BYTES: usize = 4 << 10;
const HEADER_BYTES: usize = 32;

#[derive(Debug)]
pub struct Scan {
    pub request: JobsRequest,
    pub page: JobsPage,
    headers: Filter,
    /// The jobs and the bytes that the page can still take.
    room: u64,
    room_bytes: usize,
}

impl Scan {
    pub fn new(request: JobsRequest) -> Result<Self, ApiError> {
        let invalid = |message: String| ApiError::new(ErrorCode::InvalidRequest, message);
        let is_possible = match request.verb {
            Verb::List => true,
            Verb::Retry => matches!(request.state, JobState::Delayed | JobState::Dead),
            Verb::Discard => request.state != JobState::Running,
            Verb::Purge => request.state == JobState::Due,
        };
        if !is_possible {
            return Err(invalid(format!("This cannot be done with {} jobs.", request.state.name())));
        }
        let headers = Filter::parse(&request.selection.headers)
            .map_err(|error| invalid(format!("The conditions on headers are invalid: {error}.")))?;
        let room = request.limit.min(if request.verb == Verb::List { MAX_LISTED } else { MAX_CHANGED });
        let page =
            JobsPage { rest: request.offsets.start.max(0)..request.offsets.end, ..JobsPage::default() };
        Ok(Self { request, page, headers, room, room_bytes: PAGE_BYTES })
    }

    /// Leaves out the records that are written from now on, so that a job which fails again does not circle.
    pub fn end_at(&mut self, log_end_offset: Offset) {
        self.page.rest.end = self.page.rest.end.min(log_end_offset);
    }

    #[must_use]
    pub fn is_done(&self) -> bool {
        self.is_full() || self.page.rest.is_empty()
    }

    pub(super) const fn is_full(&self) -> bool {
        self.room == 0 || self.room_bytes == 0
    }

    pub(super) fn selects(&self, id: &JobId, record: &RecordRef<'_>) -> bool {
        let selection = &self.request.selection;
        (selection.ids.is_empty() || selection.ids.contains(id))
            && selection.key.as_ref().is_none_or(|key| record.key == Some(key.as_bytes()))
            && self.headers.matches(record)
    }

    /// Notes that the request has dealt with one more record.
    pub(super) const fn take_room(&mut self) {
        self.room -= 1;
    }

    /// Adds a job with its content, and returns it for the caller to add its state.
    pub(super) fn list(&mut self, id: JobId, record: &RecordRef<'_>, timestamp: TimestampMs) -> &mut Job {
        let mut is_shortened = false;
        let mut bytes = 0;
        let mut excerpt = |part: &[u8], room: usize| {
            // A text must not end inside a character, or it would look like binary data.
            let end =
                str::from_utf8(part).map_or(room.min(part.len()), |text| text.floor_char_boundary(room));
            is_shortened |= end < part.len();
            bytes += end;
            Excerpt(part[..end].to_vec())
        };
        let key = record.key.map(|key| excerpt(key, EXCERPT_BYTES));
        let value = record.value.map(|value| excerpt(value, EXCERPT_BYTES));
        let is_letter = self.request.state == JobState::Dead;
        let mut own = record.headers();
        let mut headers = Vec::new();
        let mut room = EXCERPT_BYTES;
        while room > 0
            && let Some((name, value)) = own.next()
        {
            if !(is_letter && name.starts_with(DEAD_LETTER_HEADER_PREFIX.as_bytes())) {
                let name = String::from_utf8_lossy(&excerpt(name, room).0).into_owned();
                let value = value.map(|value| excerpt(value, room));
                room = room.saturating_sub(
                    HEADER_BYTES + name.len() + value.as_ref().map_or(0, |value| value.0.len()),
                );
                headers.push((name, value));
            }
        }
        is_shortened |= own.next().is_some();
        self.room_bytes = self.room_bytes.saturating_sub(bytes + HEADER_BYTES * headers.len());
        self.page.jobs.push_mut(Job {
            id,
            letter: None,
            removed: None,
            attempts: 0,
            timestamp,
            next_at: None,
            error: None,
            worker: None,
            key,
            value,
            headers,
            is_shortened,
        })
    }
}
