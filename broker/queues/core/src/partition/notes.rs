//! The [`Note`]s of a share-partition, at its leader and at its coordinator.

use super::ranges::{ALL, Ranges};
use crate::memory::NOTE_BYTES;
use crate::{LetterRef, Note};
use ottla_types::Offset;
use ottla_types::jobs::MAX_REASON_BYTES;
use std::ops::Range;

/// The start of a worker's text.
pub(crate) fn reason_of(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_REASON_BYTES)]
}

/// A record without an entry has the default note.
#[derive(Debug)]
pub(crate) struct Notes {
    ranges: Ranges<Note>,
    /// The records that have a letter.
    returned: i64,
    /// The length of each record's reason, which neighbours may share.
    reason_bytes: usize,
}

impl Notes {
    pub fn new() -> Self {
        Self { ranges: Ranges::new(), returned: 0, reason_bytes: 0 }
    }

    pub fn ranges(&self) -> usize {
        self.ranges.ranges()
    }

    pub const fn has_returned(&self) -> bool {
        self.returned > 0
    }

    pub const fn reason_bytes(&self) -> usize {
        self.reason_bytes
    }

    pub fn memory_bytes(&self) -> usize {
        self.ranges() * NOTE_BYTES + self.reason_bytes
    }

    pub fn all(&self) -> Vec<(Range<Offset>, Note)> {
        self.ranges.within(ALL).map(|(offsets, note)| (offsets, note.clone())).collect()
    }

    pub fn at(&self, offset: Offset) -> Option<&Note> {
        self.ranges.within(offset..offset.saturating_add(1)).next().map(|(_, note)| note)
    }

    pub fn letter_at(&self, offset: Offset) -> Option<LetterRef> {
        self.at(offset)?.letter
    }

    pub fn is_withdrawn(&self, offset: Offset) -> bool {
        self.at(offset).is_some_and(|note| note.is_withdrawn)
    }

    /// The returned jobs within `offsets`.
    pub fn returned(&self, offsets: Range<Offset>) -> impl Iterator<Item = (Range<Offset>, LetterRef)> {
        let offsets = if self.has_returned() && !offsets.is_empty() { offsets } else { 0..0 };
        self.ranges.within(offsets).filter_map(|(own, note)| Some((own, note.letter?)))
    }

    /// The other records within `offsets`.
    pub fn not_returned(&self, offsets: Range<Offset>) -> Vec<Range<Offset>> {
        let mut next = offsets.start;
        let mut others = Vec::new();
        for (returned, _) in self.returned(offsets.clone()) {
            others.push(std::mem::replace(&mut next, returned.end)..returned.start);
        }
        others.push(next..offsets.end);
        others.retain(|offsets| !offsets.is_empty());
        others
    }

    /// Divides `offsets` into ranges that each have one note.
    pub fn covering(&self, offsets: Range<Offset>) -> Vec<(Range<Offset>, Note)> {
        let mut next = offsets.start;
        let mut all = Vec::new();
        for (own, note) in self.ranges.within(offsets.clone()) {
            all.push((std::mem::replace(&mut next, own.end)..own.start, Note::default()));
            all.push((own, note.clone()));
        }
        all.push((next..offsets.end, Note::default()));
        all.retain(|(offsets, _)| !offsets.is_empty());
        all
    }

    pub fn set(&mut self, offsets: Range<Offset>, note: Note) {
        let weight = |offsets: &Range<Offset>, note: &Note| {
            let records = (offsets.end - offsets.start).max(0);
            let reason_bytes = records as usize * note.reason.as_ref().map_or(0, |reason| reason.len());
            (records * i64::from(note.letter.is_some()), reason_bytes)
        };
        for (own, old) in self.ranges.take(offsets.clone(), |_| true) {
            let (returned, reason_bytes) = weight(&own, &old);
            self.returned -= returned;
            self.reason_bytes -= reason_bytes;
        }
        if note != Note::default() {
            let (returned, reason_bytes) = weight(&offsets, &note);
            self.returned += returned;
            self.reason_bytes += reason_bytes;
            self.ranges.insert(offsets, note);
        }
    }

    /// Removes the notes that the start offset has passed, and returns the ranges without a returned job.
    pub fn forget_unless_returned(&mut self, offsets: Range<Offset>) -> Vec<Range<Offset>> {
        let finished = self.not_returned(offsets);
        finished.iter().for_each(|offsets| self.set(offsets.clone(), Note::default()));
        finished
    }
}
