//! Request schemas, used to validate array lengths before the generated codec trusts them.
//!
//! The generated codec preallocates as many elements as an array declares. Each body is therefore traversed
//! first without allocating: no array may declare more than the rest of the body can hold, and the total may
//! not exceed [`limits::REQUEST_ELEMENTS`]. The schemas cover every advertised version of Apache Kafka 4.3.1.

use crate::api::ApiKey;
use crate::generated::schemas::schema;
use crate::wire::{Reader, WireError, lossy_string, put_unsigned_varint};
use bytes::{BufMut, Bytes, BytesMut};
use ottla_types::limits;

/// The wire type of a field. Strings, bytes and arrays are nullable.
#[derive(Debug)]
pub(crate) enum Kind {
    /// A primitive of this many bytes.
    Fixed(usize),
    Text,
    Blob,
    Array(&'static Kind),
    /// Fields, followed by tagged fields in flexible versions.
    Struct(&'static [Field]),
    /// A marker byte, followed by the structure if the byte is 1.
    OptionalStruct(&'static [Field]),
    /// An array of structures.
    Structs(&'static [Field]),
}

/// A field and the versions that have it.
#[derive(Debug)]
pub(crate) struct Field {
    since: i16,
    until: i16,
    tag: Option<u32>,
    kind: &'static Kind,
}

pub(crate) const fn within(since: i16, until: i16, kind: &'static Kind) -> Field {
    Field { since, until, tag: None, kind }
}

pub(crate) const fn tagged(tag: u32, kind: &'static Kind) -> Field {
    Field { tag: Some(tag), ..within(0, i16::MAX, kind) }
}

/// The result of traversing a well-formed body.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CheckedBody {
    /// Bytes after the last field.
    pub(crate) trailing_bytes: usize,
    /// The total number of elements in all arrays.
    pub(crate) elements: usize,
    /// A copy with invalid UTF-8 replaced, if there was any. Kafka accepts such strings, but the generated
    /// codec does not.
    pub(crate) repaired: Option<Bytes>,
}

/// Counts the array elements and tagged fields of a request without decoding it.
///
/// # Errors
/// If the body is malformed or has more than `max`.
pub fn count_elements(key: ApiKey, version: i16, body: &Bytes, max: usize) -> Result<usize, WireError> {
    walk(schema(key), key, version, body, max).map(|checked| checked.elements)
}

/// Validates `body` against its schema. Fails if it is truncated or declares too many elements.
pub(crate) fn check(key: ApiKey, version: i16, body: &Bytes) -> Result<CheckedBody, WireError> {
    walk(schema(key), key, version, body, limits::REQUEST_ELEMENTS)
}

/// Validates a response that a mirror may receive from its source. The responses of other APIs pass.
///
/// # Errors
/// If the body is malformed or has more than `max` elements.
pub fn check_response(key: ApiKey, version: i16, body: &Bytes, max: usize) -> Result<(), WireError> {
    match crate::generated::response_schemas::schema(key) {
        [] => Ok(()),
        fields => walk(fields, key, version, body, max).map(drop),
    }
}

fn walk(
    fields: &'static [Field],
    key: ApiKey,
    version: i16,
    body: &Bytes,
    max_elements: usize,
) -> Result<CheckedBody, WireError> {
    let flexible = key.is_flexible(version);
    let mut walk = Validator {
        reader: Reader::new(body.clone(), flexible),
        version,
        flexible,
        elements_left: max_elements,
        name_bytes: 0,
        repaired: BytesMut::new(),
        uncopied: body.clone(),
    };
    walk.fields(fields)?;
    let repaired = (!walk.repaired.is_empty()).then(|| {
        walk.repaired.put(walk.uncopied);
        walk.repaired.freeze()
    });
    Ok(CheckedBody {
        trailing_bytes: walk.reader.remaining(),
        elements: max_elements - walk.elements_left,
        repaired,
    })
}

struct Validator {
    reader: Reader,
    version: i16,
    flexible: bool,
    elements_left: usize,
    /// The length of the last string. Handlers copy a topic's name for each partition that follows it.
    name_bytes: usize,
    /// The body up to the last string that was repaired; `uncopied` is the rest of it.
    repaired: BytesMut,
    uncopied: Bytes,
}

impl Validator {
    fn fields(&mut self, fields: &'static [Field]) -> Result<(), WireError> {
        for field in fields.iter().filter(|field| field.tag.is_none()) {
            if field.since <= self.version && self.version <= field.until {
                self.value(field.kind)?;
            }
        }
        if self.flexible {
            self.tagged_fields(fields)?;
        }
        Ok(())
    }

    fn tagged_fields(&mut self, fields: &'static [Field]) -> Result<(), WireError> {
        let count = self.reader.unsigned_varint()? as usize;
        self.spend(count, 2)?;
        for _ in 0..count {
            let tag = self.reader.unsigned_varint()?;
            let bytes = self.reader.unsigned_varint()? as usize;
            let Some(known) = fields.iter().find(|field| field.tag == Some(tag)) else {
                self.reader.skip(bytes)?;
                continue;
            };
            let before = self.reader.remaining();
            self.value(known.kind)?;
            // The generated codec ignores the declared length of a known tag.
            if before - self.reader.remaining() != bytes {
                return Err(WireError::Truncated);
            }
        }
        Ok(())
    }

    fn value(&mut self, kind: &'static Kind) -> Result<(), WireError> {
        match kind {
            Kind::Fixed(bytes) => self.reader.skip(*bytes),
            Kind::Text => self.text(),
            Kind::Blob => self.reader.skip_bytes(),
            Kind::Struct(fields) => self.fields(fields),
            Kind::OptionalStruct(fields) => match self.reader.i8()? {
                1 => self.fields(fields),
                _ => Ok(()),
            },
            // Such an array is no larger in memory than on the wire.
            Kind::Array(Kind::Fixed(1)) => self.reader.skip_bytes(),
            Kind::Array(element) => {
                let count = self.count(self.min_bytes(element))?;
                (0..count).try_for_each(|_| self.value(element))
            }
            Kind::Structs(fields) => {
                let count = self.count(self.min_bytes_of(fields))?;
                (0..count).try_for_each(|_| self.fields(fields))
            }
        }
    }

    fn text(&mut self) -> Result<(), WireError> {
        let start = self.uncopied.len() - self.reader.remaining();
        let text = self.reader.raw_string()?;
        self.name_bytes = text.as_ref().map_or(0, Bytes::len);
        if let Some(invalid) = text.filter(|bytes| std::str::from_utf8(bytes).is_err()) {
            let text = lossy_string(&invalid);
            self.repaired
                .put_slice(&self.uncopied.split_to(self.uncopied.len() - self.reader.remaining())[..start]);
            if self.flexible {
                put_unsigned_varint(&mut self.repaired, text.len() as u32 + 1);
            } else {
                self.repaired.put_i16(text.len() as i16);
            }
            self.repaired.put_slice(text.as_bytes());
        }
        Ok(())
    }

    fn count(&mut self, element_bytes: usize) -> Result<usize, WireError> {
        let count = self.reader.nullable_count(element_bytes.max(1))?.unwrap_or(0);
        self.spend(count, element_bytes)?;
        Ok(count)
    }

    fn spend(&mut self, count: usize, element_bytes: usize) -> Result<(), WireError> {
        let weight = 1 + self.name_bytes / (limits::TOPIC_NAME_CHARS + 1);
        let possible = (self.elements_left / weight).min(self.reader.remaining() / element_bytes.max(1));
        if count > possible {
            return Err(WireError::TooManyElements { claimed: count, possible });
        }
        self.elements_left -= count * weight;
        Ok(())
    }

    /// The minimum encoded size of `kind` in this version.
    fn min_bytes(&self, kind: &Kind) -> usize {
        match kind {
            Kind::Fixed(bytes) => *bytes,
            Kind::Struct(fields) => self.min_bytes_of(fields),
            Kind::OptionalStruct(_) => 1,
            Kind::Text if !self.flexible => 2,
            Kind::Blob | Kind::Array(_) | Kind::Structs(_) if !self.flexible => 4,
            Kind::Text | Kind::Blob | Kind::Array(_) | Kind::Structs(_) => 1,
        }
    }

    fn min_bytes_of(&self, fields: &[Field]) -> usize {
        let present = fields.iter().filter(|field| {
            field.tag.is_none() && field.since <= self.version && self.version <= field.until
        });
        present.map(|field| self.min_bytes(field.kind)).sum::<usize>() + usize::from(self.flexible)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_huge_array_length_is_rejected_at_every_depth() {
        // Metadata v1 that holds one topic but declares two billion.
        let claim = Bytes::from_static(&[0x7f, 0xff, 0xff, 0xff, 0, 1, b'a']);
        let refused = WireError::TooManyElements { claimed: 0x7fff_ffff, possible: 1 };
        assert_eq!(check(ApiKey::Metadata, 1, &claim), Err(refused));
        // CreatePartitions v0 with one topic that declares too many assignments.
        let mut nested = vec![0, 0, 0, 1, 0, 1, b'a', 0, 0, 0, 9];
        nested.extend([0x00, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0]);
        assert!(check(ApiKey::CreatePartitions, 0, &Bytes::from(nested)).is_err());
    }

    #[test]
    fn all_arrays_together_are_bounded() {
        let count = limits::REQUEST_ELEMENTS + 1;
        let mut body = (count as i32).to_be_bytes().to_vec();
        body.resize(4 + count * 2, 0);
        assert!(check(ApiKey::Metadata, 1, &Bytes::from(body)).is_err());
    }

    #[test]
    fn a_known_tag_of_another_length_than_it_claims_is_rejected() {
        // An empty Fetch v12 whose tag 0 (cluster id) declares zero bytes but holds one.
        let mut body = vec![0; 4 * 4 + 1 + 4 + 4];
        body.extend([1, 1, 1]);
        body.extend([1, 0, 0, 1]);
        assert_eq!(check(ApiKey::Fetch, 12, &Bytes::from(body)), Err(WireError::Truncated));
    }
}
