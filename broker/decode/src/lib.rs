//! Turns the bytes of a key, a value or a header into what they mean.
//!
//! The console's rows, views, searches and exports and `ottla consume --decode` all read records through
//! a [`Decoder`], so that whatever one of them shows, the others show and find too.
//!
//! The crate does no I/O. It reads Avro and Protobuf with the layouts that `ottla-schemas` compiles, within limits on
//! depth, size and work that hold for any layout and any record.

// The console runs this in a broker, which a panic would abort.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::string_slice, clippy::expect_used, clippy::panic)
)]

pub mod avro;
mod decoder;
mod frame;
pub mod hex;
mod input;
pub mod json;
mod output;
mod part;
pub mod protobuf;
pub mod record;
mod schema;

pub use decoder::{Decoder, Lookup, LookupFailure, Lookups, Side};
pub use frame::SchemaId;
pub use part::Part;
pub use schema::{Origin, Schema, SchemaFile};

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

/// The kind of serializer that has written the bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Format {
    /// The bytes decide. They cannot tell a float from an integer, and count as the latter.
    #[default]
    Auto,
    Text,
    /// Big-endian and signed, as Kafka's serializers write a Short, an Integer and a Long.
    Integer,
    /// Big-endian, as Kafka's serializers write a Float and a Double.
    Float,
    Hex,
}

/// The formats of a topic's records. Headers are always read as [`Format::Auto`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Formats {
    pub key: Format,
    pub value: Format,
}

impl FromStr for Format {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        match name {
            "auto" => Ok(Self::Auto),
            "text" => Ok(Self::Text),
            "integer" => Ok(Self::Integer),
            "float" => Ok(Self::Float),
            "hex" => Ok(Self::Hex),
            _ => Err("must be auto, text, integer, float or hex"),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decoded<'a> {
    /// Text that begins and ends like JSON. It may still be invalid, because a search has no time to check.
    Json {
        text: Cow<'a, [u8]>,
        origin: Option<Origin<'a>>,
    },
    /// Only [`Format::Text`] yields text that is not UTF-8.
    Text(&'a [u8]),
    /// A number in decimal, and the name of its type in Java.
    Number {
        digits: String,
        type_name: &'static str,
    },
    Bytes {
        bytes: &'a [u8],
        reason: Reason<'a>,
    },
}

/// Why bytes are shown as they are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason<'a> {
    Requested,
    /// The record names a schema that cannot be loaded.
    UnknownSchema {
        id: SchemaId,
        cause: &'a str,
    },
    /// The id is `None` for a schema file.
    Unreadable {
        id: Option<SchemaId>,
        cause: &'a str,
    },
    NoInteger,
    NoFloat,
    Unrecognized,
}

impl fmt::Display for Reason<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Requested => write!(out, "hex was chosen"),
            Self::UnknownSchema { id, cause } => write!(out, "it seems to have schema {id}, but {cause}"),
            Self::Unreadable { id: Some(id), cause } => {
                write!(out, "it cannot be read with schema {id}: {cause}")
            }
            Self::Unreadable { id: None, cause } => {
                write!(out, "it cannot be read with the schema file: {cause}")
            }
            Self::NoInteger => write!(out, "an integer has 1, 2, 4 or 8 bytes"),
            Self::NoFloat => write!(out, "a float has 4 or 8 bytes"),
            Self::Unrecognized => write!(out, "it is neither UTF-8 text nor a number"),
        }
    }
}

/// Decodes without a schema.
#[must_use]
pub fn decode(bytes: &[u8], format: Format) -> Decoded<'_> {
    let undecoded = |reason| Decoded::Bytes { bytes, reason };
    match format {
        Format::Auto => recognize(bytes),
        Format::Text => Decoded::Text(bytes),
        Format::Integer => integer(bytes).unwrap_or_else(|| undecoded(Reason::NoInteger)),
        Format::Float => float(bytes).unwrap_or_else(|| undecoded(Reason::NoFloat)),
        Format::Hex => undecoded(Reason::Requested),
    }
}

fn recognize(bytes: &[u8]) -> Decoded<'_> {
    if matches!(bytes.len(), 4 | 8)
        && !is_printable(bytes)
        && let Some(number) = integer(bytes)
    {
        return number;
    }
    if let Some(frame) = frame::Frame::of_prefix(bytes) {
        return part::without_schema(bytes, frame, "only keys and values are read with schemas");
    }
    // .NET's encoders can begin with a byte order mark.
    let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    if json::is_enclosed(text) {
        Decoded::Json { text: text.into(), origin: None }
    } else if memchr::memchr(0, bytes).is_none() && str::from_utf8(bytes).is_ok() {
        Decoded::Text(bytes)
    } else {
        Decoded::Bytes { bytes, reason: Reason::Unrecognized }
    }
}

fn is_printable(bytes: &[u8]) -> bool {
    let is_hidden = |letter: char| letter.is_control() && !matches!(letter, '\t' | '\n' | '\r');
    str::from_utf8(bytes).is_ok_and(|text| !text.contains(is_hidden))
}

fn integer(bytes: &[u8]) -> Option<Decoded<'static>> {
    let (value, type_name) = match *bytes {
        [byte] => (i8::from_be_bytes([byte]).into(), "Byte"),
        [high, low] => (i16::from_be_bytes([high, low]).into(), "Short"),
        [_, _, _, _] => (i32::from_be_bytes(bytes.try_into().ok()?).into(), "Integer"),
        _ => (i64::from_be_bytes(bytes.try_into().ok()?), "Long"),
    };
    Some(Decoded::Number { digits: value.to_string(), type_name })
}

/// The debug format is the shortest that reads back exactly, with an exponent for extreme values.
fn float(bytes: &[u8]) -> Option<Decoded<'static>> {
    if let Ok(four) = bytes.try_into() {
        return Some(Decoded::Number {
            digits: format!("{:?}", f32::from_be_bytes(four)),
            type_name: "Float",
        });
    }
    let value = f64::from_be_bytes(bytes.try_into().ok()?);
    Some(Decoded::Number { digits: format!("{value:?}"), type_name: "Double" })
}

impl Decoded<'_> {
    /// The text that a person reads. It can contain control characters.
    #[must_use]
    pub fn text(&self) -> Cow<'_, [u8]> {
        self.beginning(usize::MAX)
    }

    /// The text for the first `max_bytes` bytes.
    #[must_use]
    pub fn beginning(&self, max_bytes: usize) -> Cow<'_, [u8]> {
        match self {
            Self::Json { text, .. } => json::readable(text_prefix(text, max_bytes)),
            Self::Text(text) => text_prefix(text, max_bytes).into(),
            Self::Number { digits, .. } => digits.as_bytes().into(),
            Self::Bytes { bytes, .. } => {
                hex::format(bytes.get(..max_bytes).unwrap_or(bytes)).into_bytes().into()
            }
        }
    }

    /// One line of JSON: JSON and numbers with their exact digits, and anything else as a string.
    #[must_use]
    pub fn to_json(&self) -> String {
        self.valid_json().unwrap_or_else(|| {
            let text = self.text();
            let string = str::from_utf8(&text).map_or_else(|_| hex::format(&text), str::to_owned);
            serde_json::Value::from(string).to_string()
        })
    }

    /// The text in one line, if it is JSON or a number.
    #[must_use]
    pub fn valid_json(&self) -> Option<String> {
        let text = matches!(self, Self::Json { .. } | Self::Number { .. }).then(|| self.text())?;
        json::validate(&text).ok()?;
        // In valid JSON, a line break is never part of a string.
        Some(str::from_utf8(&text).ok()?.replace(['\n', '\r', '\t'], " "))
    }

    /// Why the bytes could not be decoded.
    #[must_use]
    pub fn failure(&self) -> Option<Reason<'_>> {
        match self {
            Self::Bytes { reason, .. } if *reason != Reason::Requested => Some(*reason),
            _ => None,
        }
    }
}

/// At most `max_bytes` of the text, without a part of a character at the end.
#[must_use]
pub fn text_prefix(text: &[u8], max_bytes: usize) -> &[u8] {
    let continues_character = |at: &usize| text.get(*at).is_some_and(|byte| byte & 0xc0 == 0x80);
    let end = (max_bytes.saturating_sub(3)..=max_bytes).rfind(|at| !continues_character(at));
    text.get(..end.unwrap_or(max_bytes)).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_common_serializers_is_recognized() {
        let cases: [(&[u8], &str); 13] = [
            (b"", r#""""#),
            (b"word", r#""word""#),
            (b"1017", r#""1017""#),
            (&1017_i32.to_be_bytes(), "1017"),
            (&(-1017_i64).to_be_bytes(), "-1017"),
            (&1_795_378_500_000_i64.to_be_bytes(), "1795378500000"),
            (&i64::MAX.to_be_bytes(), "9223372036854775807"),
            (br#"{"a":"\u6771","b":1.10}"#, r#"{"a":"東","b":1.10}"#),
            (b"\xef\xbb\xbf[1,\n2]", "[1, 2]"),
            (b"\0\0\0\0\x09{\"id\":1017}", r#"{"id":1017}"#),
            (b"\0\0\0\0\x09\x02a", r#""0x00000000090261""#),
            (b"[INFO] [main]", r#""[INFO] [main]""#),
            (b"{\xff}", r#""0x7bff7d""#),
        ];
        for (bytes, json) in cases {
            assert_eq!(decode(bytes, Format::Auto).to_json(), json);
        }
    }

    #[test]
    fn a_chosen_format_is_applied_or_the_reason_is_given() {
        assert_eq!(decode(b"ABCD", Format::Integer).to_json(), "1094861636");
        assert_eq!(decode(&19.9_f32.to_be_bytes(), Format::Float).to_json(), "19.9");
        assert_eq!(decode(&f64::NAN.to_be_bytes(), Format::Float).to_json(), r#""NaN""#);
        assert_eq!(decode(b"abc", Format::Float).failure(), Some(Reason::NoFloat));
        assert_eq!(decode(b"abc", Format::Hex).failure(), None);
        let reason = decode(b"\0\0\0\0\x07{\x02\x04}", Format::Auto).failure().unwrap().to_string();
        assert_eq!(reason, "it seems to have schema 7, but only keys and values are read with schemas");
    }

    #[test]
    fn text_is_cut_between_characters() {
        assert_eq!(
            [0, 2, 3, 5, 6, 9].map(|max| text_prefix("東京".as_bytes(), max).len()),
            [0, 0, 3, 3, 6, 6]
        );
    }
}
