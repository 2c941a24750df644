//! The local start offset and the log end offset.

use ottla_types::Offset;

/// The readable range `start..end`. It can be inverted only during recovery, which then restarts the log.
#[derive(Debug, Default)]
pub(crate) struct Offsets {
    start: Offset,
    end: Offset,
}

impl Offsets {
    pub fn new(start: Offset, end: Offset) -> Self {
        Self { start, end }
    }

    pub fn start(&self) -> Offset {
        self.start
    }

    pub fn end(&self) -> Offset {
        self.end
    }

    pub fn advance_start(&mut self, start: Offset) {
        self.start = self.start.max(start);
    }

    pub fn advance_end(&mut self, end: Offset) {
        debug_assert!(end >= self.end, "an append lowered the log end offset to {end}: {self:?}");
        self.end = end;
    }

    pub fn truncate_to(&mut self, end: Offset) {
        *self = Self { start: self.start.min(end), end };
    }

    pub fn check(&self) {
        assert!(self.start <= self.end, "the log starts after its end: {self:?}");
    }
}
