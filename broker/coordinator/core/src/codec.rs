//! Kafka's primitive encodings, both non-flexible and flexible (KIP-482).
//!
//! Every length is checked against the remaining input before anything is allocated, and malformed input
//! never causes a panic.

use bytes::{BufMut, Bytes};
use ottla_types::Uuid;
use std::sync::Arc;

/// A decoding error in a coordinator's record or in the embedded consumer protocol.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("the record ends inside {field}")]
    Truncated { field: &'static str },
    /// A length is negative or exceeds the remaining input.
    #[error("{field} claims {length} bytes or elements")]
    Length { field: &'static str, length: i64 },
    #[error("{field} is not UTF-8")]
    Text { field: &'static str },
    #[error("{value} is not a valid {field}")]
    Value { field: &'static str, value: i64 },
    /// The value has an unsupported version.
    #[error("version {version} of {record} is not known")]
    Version {
        /// The record's name in Kafka.
        record: &'static str,
        version: i16,
    },
}

/// Reads fields from the front of a slice.
#[derive(Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
    flexible: bool,
    elements_left: usize,
}

impl<'a> Reader<'a> {
    /// Starts in the non-flexible encoding; see [`Reader::set_flexible`].
    #[must_use]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, flexible: false, elements_left: usize::MAX }
    }

    /// Starts to read the value of a `record` whose only version is 0 and flexible.
    pub fn flexible_value(bytes: &'a [u8], record: &'static str) -> Result<Self, RecordError> {
        let mut reader = Self { flexible: true, ..Self::new(bytes) };
        match reader.i16("version")? {
            0 => Ok(reader),
            version => Err(RecordError::Version { record, version }),
        }
    }

    /// Reads client-supplied bytes. The total number of array elements is limited, because two bytes of input
    /// can decode to fifty in memory.
    #[must_use]
    pub const fn untrusted(bytes: &'a [u8]) -> Self {
        Self { elements_left: 200_000, ..Self::new(bytes) }
    }

    /// Switches compact lengths and tagged fields on or off.
    pub const fn set_flexible(&mut self, flexible: bool) {
        self.flexible = flexible;
    }

    fn take(&mut self, count: usize, field: &'static str) -> Result<&'a [u8], RecordError> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(RecordError::Truncated { field })?;
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self, field: &'static str) -> Result<[u8; N], RecordError> {
        let (taken, rest) = self.rest.split_first_chunk::<N>().ok_or(RecordError::Truncated { field })?;
        self.rest = rest;
        Ok(*taken)
    }

    pub fn i8(&mut self, field: &'static str) -> Result<i8, RecordError> {
        self.array(field).map(i8::from_be_bytes)
    }

    pub fn i16(&mut self, field: &'static str) -> Result<i16, RecordError> {
        self.array(field).map(i16::from_be_bytes)
    }

    pub fn i32(&mut self, field: &'static str) -> Result<i32, RecordError> {
        self.array(field).map(i32::from_be_bytes)
    }

    pub fn i64(&mut self, field: &'static str) -> Result<i64, RecordError> {
        self.array(field).map(i64::from_be_bytes)
    }

    pub fn uuid(&mut self, field: &'static str) -> Result<Uuid, RecordError> {
        self.array(field).map(Uuid::from_bytes)
    }

    fn unsigned_varint(&mut self, field: &'static str) -> Result<u32, RecordError> {
        let mut value: u32 = 0;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array(field)?;
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(RecordError::Length { field, length: -1 })
    }

    /// Reads a length prefix, which cannot exceed the remaining input. Returns `None` for null.
    fn length(&mut self, wide: bool, field: &'static str) -> Result<Option<usize>, RecordError> {
        let length = match (self.flexible, wide) {
            (true, _) => i64::from(self.unsigned_varint(field)?) - 1,
            (false, true) => i64::from(self.i32(field)?),
            (false, false) => i64::from(self.i16(field)?),
        };
        match usize::try_from(length) {
            Ok(count) if count <= self.rest.len() => Ok(Some(count)),
            Ok(_) => Err(RecordError::Length { field, length }),
            Err(_) if length == -1 => Ok(None),
            Err(_) => Err(RecordError::Length { field, length }),
        }
    }

    pub fn nullable_str(&mut self, field: &'static str) -> Result<Option<Arc<str>>, RecordError> {
        let Some(count) = self.length(false, field)? else { return Ok(None) };
        let text = std::str::from_utf8(self.take(count, field)?).map_err(|_| RecordError::Text { field })?;
        Ok(Some(Arc::from(text)))
    }

    pub fn str(&mut self, field: &'static str) -> Result<Arc<str>, RecordError> {
        self.nullable_str(field)?.ok_or(RecordError::Length { field, length: -1 })
    }

    pub fn bytes(&mut self, field: &'static str) -> Result<Bytes, RecordError> {
        let count = self.length(true, field)?.ok_or(RecordError::Length { field, length: -1 })?;
        self.take(count, field).map(Bytes::copy_from_slice)
    }

    /// Reads an array whose elements occupy at least one byte each. Null decodes as empty.
    pub fn list<T>(
        &mut self,
        field: &'static str,
        mut element: impl FnMut(&mut Self) -> Result<T, RecordError>,
    ) -> Result<Vec<T>, RecordError> {
        let count = self.length(true, field)?.unwrap_or(0);
        self.elements_left = self
            .elements_left
            .checked_sub(count)
            .ok_or(RecordError::Length { field, length: count as i64 })?;
        let mut elements = Vec::with_capacity(count.min(1024));
        for _ in 0..count {
            elements.push(element(self)?);
        }
        Ok(elements)
    }

    /// Calls `known` for each tagged field of a flexible struct. Unread fields are skipped.
    pub fn tags(
        &mut self,
        mut known: impl FnMut(u32, &mut Self) -> Result<(), RecordError>,
    ) -> Result<(), RecordError> {
        if !self.flexible {
            return Ok(());
        }
        for _ in 0..self.unsigned_varint("tagged fields")? {
            let tag = self.unsigned_varint("tag")?;
            let size = self.unsigned_varint("tag size")?;
            let body = self.take(size as usize, "tagged field")?;
            known(tag, &mut Reader { rest: body, ..*self })?;
        }
        Ok(())
    }

    /// Reads the presence byte of a nullable struct in a tagged field, where 0 means null.
    pub fn present(&mut self, field: &'static str) -> Result<bool, RecordError> {
        self.i8(field).map(|marker| marker > 0)
    }
}

/// Appends encoded fields to a buffer.
#[derive(Debug, Default)]
pub struct Writer {
    bytes: Vec<u8>,
    flexible: bool,
}

impl Writer {
    /// Starts a buffer with a key's type or a value's version.
    #[must_use]
    pub fn new(version: i16, flexible: bool, capacity: usize) -> Self {
        let mut bytes = Vec::with_capacity(capacity + 2);
        bytes.put_i16(version);
        Self { bytes, flexible }
    }

    #[must_use]
    pub fn finish(self) -> Bytes {
        Bytes::from(self.bytes)
    }

    pub fn i8(&mut self, value: i8) {
        self.bytes.put_i8(value);
    }

    pub fn i16(&mut self, value: i16) {
        self.bytes.put_i16(value);
    }

    pub fn i32(&mut self, value: i32) {
        self.bytes.put_i32(value);
    }

    pub fn i64(&mut self, value: i64) {
        self.bytes.put_i64(value);
    }

    pub fn uuid(&mut self, value: Uuid) {
        self.bytes.put_slice(value.as_bytes());
    }

    fn unsigned_varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.bytes.push((value as u8 & 0x7f) | 0x80);
            value >>= 7;
        }
        self.bytes.push(value as u8);
    }

    /// The casts are safe because request sizes are limited to far less than 2 GiB.
    fn length(&mut self, length: usize, wide: bool) {
        match (self.flexible, wide) {
            (true, _) => self.unsigned_varint(length as u32 + 1),
            (false, true) => self.bytes.put_i32(length as i32),
            (false, false) => self.bytes.put_i16(length as i16),
        }
    }

    pub fn nullable_str(&mut self, text: Option<&str>) {
        match (text, self.flexible) {
            (Some(text), _) => self.str(text),
            (None, true) => self.bytes.push(0),
            (None, false) => self.bytes.put_i16(-1),
        }
    }

    pub fn str(&mut self, text: &str) {
        self.length(text.len(), false);
        self.bytes.put_slice(text.as_bytes());
    }

    pub fn bytes(&mut self, bytes: &[u8]) {
        self.length(bytes.len(), true);
        self.bytes.put_slice(bytes);
    }

    pub fn list<T>(
        &mut self,
        elements: impl ExactSizeIterator<Item = T>,
        mut element: impl FnMut(&mut Self, T),
    ) {
        self.length(elements.len(), true);
        for each in elements {
            element(self, each);
        }
    }

    pub fn null_list(&mut self) {
        if self.flexible { self.bytes.push(0) } else { self.bytes.put_i32(-1) }
    }

    /// Writes an empty set of tagged fields if the encoding is flexible.
    pub fn no_tags(&mut self) {
        if self.flexible {
            self.bytes.push(0);
        }
    }

    /// Writes zero or one tagged field.
    pub fn tag(&mut self, tag: u32, body: Option<impl FnOnce(&mut Self)>) {
        let Some(body) = body else { return self.no_tags() };
        let mut inner = Self { bytes: Vec::new(), flexible: true };
        body(&mut inner);
        self.tags([(tag, &inner.bytes[..])].into_iter());
    }

    /// Writes encoded tagged fields, in ascending order of their tags, if the encoding is flexible.
    pub fn tags<'a>(&mut self, fields: impl Iterator<Item = (u32, &'a [u8])> + Clone) {
        if !self.flexible {
            return;
        }
        self.unsigned_varint(fields.clone().count() as u32);
        for (tag, body) in fields {
            self.unsigned_varint(tag);
            self.unsigned_varint(body.len() as u32);
            self.bytes.put_slice(body);
        }
    }
}
