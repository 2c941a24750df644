//! The records that can be searched: those within a batch, and those that a consumer has returned.

use ottla_client::FetchedRecord;
use ottla_decode::{Decoder, Part, Side};
use ottla_records::RecordRef;

pub trait Record {
    /// Returns `None` for null.
    fn bytes(&self, side: Side) -> Option<&[u8]>;

    fn headers(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)>;

    /// One slice that contains all parts, if the record has one.
    fn encoded(&self) -> Option<&[u8]>;

    /// Returns `None` for null.
    fn part<'a>(&'a self, side: Side, decoder: &'a Decoder) -> Option<Part<'a>> {
        Some(decoder.part(side, self.bytes(side)?, self.headers()))
    }
}

impl Record for RecordRef<'_> {
    fn bytes(&self, side: Side) -> Option<&[u8]> {
        if side == Side::Key { self.key } else { self.value }
    }

    fn headers(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        RecordRef::headers(self)
    }

    fn encoded(&self) -> Option<&[u8]> {
        Some(self.encoded)
    }
}

impl Record for FetchedRecord {
    fn bytes(&self, side: Side) -> Option<&[u8]> {
        if side == Side::Key { self.key.as_deref() } else { self.value.as_deref() }
    }

    fn headers(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()))
    }

    fn encoded(&self) -> Option<&[u8]> {
        None
    }
}
