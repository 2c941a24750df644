//! Bounds-checked encoding and decoding of Kafka's primitive types.
//!
//! A [`Reader`] returns slices of its frame without copying, and rejects a length that exceeds the frame
//! before anything is allocated for it.

use bytes::{Buf, BufMut, Bytes};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use uuid::Uuid;

/// A violation of the wire format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    #[error("the frame ends within a field")]
    Truncated,
    /// A length is below -1, or is -1 in a field that is not nullable.
    #[error("a length is negative")]
    NegativeLength,
    /// A varint is longer than five bytes.
    #[error("a variable-length integer is too long")]
    LongVarint,
    #[error("a string is not UTF-8")]
    NotUtf8,
    /// An element count exceeds the rest of the frame or the limit per request.
    #[error("an array claims {claimed} elements, of which at most {possible} are possible")]
    TooManyElements { claimed: usize, possible: usize },
}

/// A cursor over a frame. Every read fails with [`WireError::Truncated`] if it would pass the end.
#[derive(Debug, Clone)]
pub struct Reader {
    bytes: Bytes,
    flexible: bool,
}

macro_rules! fixed {
    ($($name:ident, $get:ident -> $type:ty;)*) => {
        $(
            #[inline]
            pub fn $name(&mut self) -> Result<$type, WireError> {
                self.bytes.$get().map_err(|_| WireError::Truncated)
            }
        )*
    };
}

impl Reader {
    /// With `flexible`, lengths are compact and structures end in tagged fields (KIP-482).
    #[must_use]
    pub fn new(bytes: Bytes, flexible: bool) -> Self {
        Self { bytes, flexible }
    }

    fixed! {
        i8, try_get_i8 -> i8;
        i16, try_get_i16 -> i16;
        i32, try_get_i32 -> i32;
        i64, try_get_i64 -> i64;
    }

    #[must_use]
    pub fn remaining(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the unread part of the frame.
    #[must_use]
    pub fn into_rest(self) -> Bytes {
        self.bytes
    }

    pub fn bool(&mut self) -> Result<bool, WireError> {
        Ok(self.i8()? != 0)
    }

    pub fn uuid(&mut self) -> Result<Uuid, WireError> {
        self.bytes.try_get_u128().map(Uuid::from_u128).map_err(|_| WireError::Truncated)
    }

    #[inline]
    pub fn unsigned_varint(&mut self) -> Result<u32, WireError> {
        let mut value: u32 = 0;
        for shift in (0..35).step_by(7) {
            let byte = self.bytes.try_get_u8().map_err(|_| WireError::Truncated)?;
            value |= u32::from(byte & 0x7f).wrapping_shl(shift);
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(WireError::LongVarint)
    }

    /// Returns the next `length` bytes without copying them.
    pub fn take(&mut self, length: usize) -> Result<Bytes, WireError> {
        if length > self.bytes.len() {
            return Err(WireError::Truncated);
        }
        Ok(self.bytes.split_to(length))
    }

    pub fn skip(&mut self, length: usize) -> Result<(), WireError> {
        if length > self.bytes.len() {
            return Err(WireError::Truncated);
        }
        self.bytes.advance(length);
        Ok(())
    }

    fn length(&mut self, short: bool) -> Result<Option<usize>, WireError> {
        let length = if self.flexible {
            i64::from(self.unsigned_varint()?) - 1
        } else if short {
            i64::from(self.i16()?)
        } else {
            i64::from(self.i32()?)
        };
        match length {
            -1 => Ok(None),
            0.. => usize::try_from(length).map(Some).map_err(|_| WireError::Truncated),
            _ => Err(WireError::NegativeLength),
        }
    }

    pub fn nullable_string(&mut self) -> Result<Option<StrBytes>, WireError> {
        let Some(length) = self.length(true)? else { return Ok(None) };
        let bytes = self.take(length)?;
        StrBytes::from_utf8(bytes).map(Some).map_err(|_| WireError::NotUtf8)
    }

    pub fn string(&mut self) -> Result<StrBytes, WireError> {
        self.nullable_string()?.ok_or(WireError::NegativeLength)
    }

    pub fn nullable_bytes(&mut self) -> Result<Option<Bytes>, WireError> {
        match self.length(false)? {
            None => Ok(None),
            Some(length) => self.take(length).map(Some),
        }
    }

    /// Reads a nullable string without validating UTF-8. As in Kafka, the limit is 32,767 bytes.
    pub fn raw_string(&mut self) -> Result<Option<Bytes>, WireError> {
        match self.length(true)? {
            Some(length) if length > STRING_BYTES => {
                Err(WireError::TooManyElements { claimed: length, possible: STRING_BYTES })
            }
            length => length.map(|length| self.take(length)).transpose(),
        }
    }

    /// Skips a nullable bytes field.
    pub fn skip_bytes(&mut self) -> Result<(), WireError> {
        let length = self.length(false)?.unwrap_or(0);
        self.skip(length)
    }

    /// Reads the length of a nullable array whose elements occupy at least `element_bytes` (> 0) each. A
    /// count that cannot fit in the rest of the frame is rejected.
    pub fn nullable_count(&mut self, element_bytes: usize) -> Result<Option<usize>, WireError> {
        let Some(claimed) = self.length(false)? else { return Ok(None) };
        let possible = self.remaining() / element_bytes;
        if claimed > possible {
            return Err(WireError::TooManyElements { claimed, possible });
        }
        Ok(Some(claimed))
    }

    /// Like [`Reader::nullable_count`], but rejects null.
    pub fn count(&mut self, element_bytes: usize) -> Result<usize, WireError> {
        self.nullable_count(element_bytes)?.ok_or(WireError::NegativeLength)
    }

    /// Reads the tagged fields at the end of a structure.
    pub fn tagged_fields(&mut self) -> Result<BTreeMap<i32, Bytes>, WireError> {
        let count = if self.flexible { self.unsigned_varint()? } else { 0 };
        let field = |_| {
            let (tag, length) = (self.unsigned_varint()?, self.unsigned_varint()?);
            Ok((tag.cast_signed(), self.take(length as usize)?))
        };
        (0..count).map(field).collect()
    }

    /// Calls `read` with the tag of each tagged field, and skips what it leaves unread of that field.
    #[inline]
    pub fn each_tagged_field(
        &mut self,
        mut read: impl FnMut(i32, &mut Self) -> Result<(), WireError>,
    ) -> Result<(), WireError> {
        let count = if self.flexible { self.unsigned_varint()? } else { 0 };
        for _ in 0..count {
            let tag = self.unsigned_varint()?.cast_signed();
            let length = self.unsigned_varint()? as usize;
            let following_bytes = self.remaining().checked_sub(length).ok_or(WireError::Truncated)?;
            read(tag, self)?;
            self.skip(self.remaining().checked_sub(following_bytes).ok_or(WireError::Truncated)?)?;
        }
        Ok(())
    }

    /// Skips the tagged fields at the end of a structure and returns their number.
    pub fn skip_tagged_fields(&mut self) -> Result<usize, WireError> {
        if !self.flexible {
            return Ok(0);
        }
        let count = self.unsigned_varint()? as usize;
        for _ in 0..count {
            self.unsigned_varint()?;
            let length = self.unsigned_varint()? as usize;
            self.skip(length)?;
        }
        Ok(count)
    }
}

/// The encoded size of `value` as an unsigned varint.
#[must_use]
pub const fn unsigned_varint_bytes(value: u32) -> usize {
    match value {
        0..=0x7f => 1,
        0x80..=0x3fff => 2,
        0x4000..=0x1f_ffff => 3,
        0x20_0000..=0x0fff_ffff => 4,
        _ => 5,
    }
}

pub fn put_unsigned_varint(out: &mut impl BufMut, mut value: u32) {
    while value >= 0x80 {
        out.put_u8((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

/// The maximum string length, which applies to compact strings too.
const STRING_BYTES: usize = i16::MAX as usize;

/// Decodes a string as Java does, with U+FFFD in place of invalid UTF-8, cut to the longest allowed length.
#[must_use]
pub fn lossy_string(bytes: &Bytes) -> StrBytes {
    StrBytes::from_utf8(bytes.clone()).unwrap_or_else(|_| {
        let text = String::from_utf8_lossy(bytes);
        StrBytes::from_string(text[..text.floor_char_boundary(STRING_BYTES)].to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn varints_round_trip_with_the_predicted_size(value: u32) {
            let mut out = Vec::new();
            put_unsigned_varint(&mut out, value);
            prop_assert_eq!(out.len(), unsigned_varint_bytes(value));
            let mut reader = Reader::new(Bytes::from(out), true);
            prop_assert_eq!(reader.unsigned_varint(), Ok(value));
            prop_assert_eq!(reader.remaining(), 0);
        }
    }

    #[test]
    fn a_string_beyond_the_frame_is_truncated() {
        let mut reader = Reader::new(Bytes::from_static(&[0x7f, 0xff, b'a']), false);
        assert_eq!(reader.string(), Err(WireError::Truncated));
    }

    #[test]
    fn a_count_beyond_the_frame_is_rejected_before_anything_is_allocated() {
        let mut reader = Reader::new(Bytes::from_static(&[0x7f, 0xff, 0xff, 0xff, 0, 0]), false);
        let refused = WireError::TooManyElements { claimed: 0x7fff_ffff, possible: 1 };
        assert_eq!(reader.count(2), Err(refused));
    }

    #[test]
    fn a_varint_of_six_bytes_is_rejected() {
        let mut reader = Reader::new(Bytes::from_static(&[0xff; 6]), true);
        assert_eq!(reader.unsigned_varint(), Err(WireError::LongVarint));
    }
}
