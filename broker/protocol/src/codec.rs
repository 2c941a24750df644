//! The traits and macros from which the generated messages get their codecs.
//!
//! A field that a version lacks is left out when writing, and has its default after reading.

use crate::wire::{Reader, WireError, put_unsigned_varint};
use bytes::{BufMut, Bytes};
use kafka_protocol::messages::{GroupId, TopicName};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use uuid::Uuid;

pub(crate) mod prelude {
    pub(crate) use super::{Field, TaggedFields, Writer, fields, message, request, structure};
    pub(crate) use crate::wire::{Reader, WireError};
    pub(crate) use bytes::Bytes;
    pub(crate) use kafka_protocol::protocol::{self as traits, StrBytes};
    pub(crate) use uuid::Uuid;
}

pub(crate) type TaggedFields = BTreeMap<i32, Bytes>;

/// Passes the encoded bytes to `put`, which stores or counts them.
pub(crate) struct Writer<'a> {
    pub put: &'a mut dyn FnMut(&[u8]),
    pub version: i16,
    pub is_flexible: bool,
}

impl Writer<'_> {
    fn unsigned_varint(&mut self, value: u32) {
        let mut buffer = [0; 5];
        let mut rest = &mut buffer[..];
        put_unsigned_varint(&mut rest, value);
        let unused = rest.len();
        (self.put)(&buffer[..buffer.len() - unused]);
    }

    fn length(&mut self, length: Option<usize>, is_short: bool) {
        let length = length.map_or(-1, |length| length as i32);
        match (self.is_flexible, is_short) {
            (true, _) => self.unsigned_varint((length + 1).cast_unsigned()),
            (false, true) => (length as i16).write(self),
            (false, false) => length.write(self),
        }
    }
}

pub(crate) trait Field: Sized {
    fn read(reader: &mut Reader, version: i16) -> Result<Self, WireError>;
    fn write(&self, out: &mut Writer<'_>);

    fn write_to(&self, out: &mut impl BufMut, version: i16, is_flexible: bool) {
        self.write(&mut Writer { put: &mut |bytes| out.put_slice(bytes), version, is_flexible });
    }
}

macro_rules! primitives {
    (|$reader:ident, $value:ident, $out:ident| $($type:ty: $read:expr => $write:expr;)*) => {
        $(impl Field for $type {
            fn read($reader: &mut Reader, _: i16) -> Result<Self, WireError> {
                $read
            }

            fn write(&self, $out: &mut Writer<'_>) {
                let $value = self;
                $write
            }
        })*
    };
}

primitives! { |reader, value, out|
    bool: reader.bool() => i8::from(*value).write(out);
    i8: reader.i8() => (out.put)(&value.to_be_bytes());
    i16: reader.i16() => (out.put)(&value.to_be_bytes());
    u16: reader.i16().map(i16::cast_unsigned) => (out.put)(&value.to_be_bytes());
    i32: reader.i32() => (out.put)(&value.to_be_bytes());
    i64: reader.i64() => (out.put)(&value.to_be_bytes());
    Uuid: reader.uuid() => (out.put)(value.as_bytes());
    GroupId: reader.string().map(GroupId) => value.0.write(out);
    TopicName: reader.string().map(TopicName) => value.0.write(out);
    StrBytes: reader.string() => {
        out.length(Some(value.len()), true);
        (out.put)(value.as_bytes());
    };
    Option<StrBytes>: reader.nullable_string() => match value {
        Some(text) => text.write(out),
        None => out.length(None, true),
    };
    Bytes: reader.nullable_bytes().map(Option::unwrap_or_default) => {
        out.length(Some(value.len()), false);
        (out.put)(value);
    };
    TaggedFields: reader.tagged_fields() => if out.is_flexible {
        out.unsigned_varint(value.len() as u32);
        for (tag, field) in value {
            out.unsigned_varint(tag.cast_unsigned());
            out.unsigned_varint(field.len() as u32);
            (out.put)(field);
        }
    };
}

impl<T: Field> Field for Vec<T> {
    fn read(reader: &mut Reader, version: i16) -> Result<Self, WireError> {
        Option::<Self>::read(reader, version)?.ok_or(WireError::NegativeLength)
    }

    fn write(&self, out: &mut Writer<'_>) {
        out.length(Some(self.len()), false);
        self.iter().for_each(|element| element.write(out));
    }
}

impl<T: Field> Field for Option<Vec<T>> {
    fn read(reader: &mut Reader, version: i16) -> Result<Self, WireError> {
        reader
            .nullable_count(1)?
            .map(|count| (0..count).map(|_| T::read(reader, version)).collect())
            .transpose()
    }

    fn write(&self, out: &mut Writer<'_>) {
        match self {
            Some(elements) => elements.write(out),
            None => out.length(None, false),
        }
    }
}

/// Implements [`Field`] for a struct. An `absent` field is on the wire only.
macro_rules! fields {
    ($type:ty: $($field:tt in $versions:expr;)*) => {
        impl Field for $type {
            fn read(reader: &mut Reader, version: i16) -> Result<Self, WireError> {
                let mut it = Self::default();
                $(if $versions.contains(&version) {
                    *fields!(@place it $field mut) = Field::read(reader, version)?;
                })*
                it.unknown_tagged_fields = TaggedFields::read(reader, version)?;
                Ok(it)
            }

            fn write(&self, out: &mut Writer<'_>) {
                $(if $versions.contains(&out.version) {
                    Field::write(fields!(@place self $field), out);
                })*
                self.unknown_tagged_fields.write(out);
            }
        }
    };
    (@place $it:ident [absent $default:expr] $($mutable:tt)?) => { &$($mutable)? $default };
    (@place $it:ident $field:ident $($mutable:tt)?) => { &$($mutable)? $it.$field };
}

macro_rules! structure {
    ($name:ident: $($field:ident: $type:ty $(= $default:expr)?, in $versions:expr;)*) => {
        #[derive(Debug, Clone, PartialEq)]
        pub struct $name {
            $(pub $field: $type,)*
            pub unknown_tagged_fields: TaggedFields,
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: structure!(@default $($default)?),)* unknown_tagged_fields: TaggedFields::new() }
            }
        }

        fields! { $name: $($field in $versions;)* }
    };
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
}

/// Implements the traits of `kafka-protocol` for a request or a response.
macro_rules! message {
    ($name:ident, $key:ident, $min:literal..=$max:literal, $header_version:ident) => {
        impl traits::Message for $name {
            const VERSIONS: traits::VersionRange = traits::VersionRange { min: $min, max: $max };
            const DEPRECATED_VERSIONS: Option<traits::VersionRange> = None;
        }

        impl traits::HeaderVersion for $name {
            fn header_version(version: i16) -> i16 {
                $crate::ApiKey::$key.$header_version(version)
            }
        }

        impl traits::Encodable for $name {
            fn encode<B: traits::buf::ByteBufMut>(&self, out: &mut B, version: i16) -> anyhow::Result<()> {
                self.write_to(out, version, $crate::ApiKey::$key.is_flexible(version));
                Ok(())
            }

            fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
                let (mut size, is_flexible) = (0, $crate::ApiKey::$key.is_flexible(version));
                self.write(&mut Writer { put: &mut |bytes| size += bytes.len(), version, is_flexible });
                Ok(size)
            }
        }

        impl traits::Decodable for $name {
            fn decode<B: traits::buf::ByteBuf>(body: &mut B, version: i16) -> anyhow::Result<Self> {
                let bytes = body.peek_bytes(0..body.remaining());
                let mut reader = Reader::new(bytes, $crate::ApiKey::$key.is_flexible(version));
                let message = Self::read(&mut reader, version)?;
                body.advance(body.remaining() - reader.remaining());
                Ok(message)
            }
        }
    };
}

macro_rules! request {
    ($name:ident, $key:ident, $response:ty) => {
        impl traits::Request for $name {
            const KEY: i16 = $crate::ApiKey::$key.code();
            type Response = $response;
        }
    };
}

pub(crate) use {fields, message, request, structure};
