//! The messages whose JSON is not an object of their fields.

use super::read::Reader;
use super::wire::{Entry, OTHER_TYPE, Value, of_field};
use super::{Kind, Message};
use crate::avro::Clock;
use crate::input::Result;
use crate::output::{Wanted, utf8};
use serde::{Deserialize, Serialize};

const NANOS_PER_SECOND: i128 = 1_000_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum WellKnown {
    Any,
    Decimal,
    Duration,
    FieldMask,
    Timestamp,
    /// Any value of JSON.
    Value,
    /// The message stands for its only field.
    Wrapper,
}

impl WellKnown {
    #[must_use]
    pub fn of(full_name: &str) -> Option<Self> {
        if full_name == "confluent.type.Decimal" {
            return Some(Self::Decimal);
        }
        Some(match full_name.strip_prefix("google.protobuf.")? {
            "Any" => Self::Any,
            "Duration" => Self::Duration,
            "FieldMask" => Self::FieldMask,
            "Timestamp" => Self::Timestamp,
            "Value" => Self::Value,
            "Struct" | "ListValue" | "BoolValue" | "BytesValue" | "StringValue" => Self::Wrapper,
            "DoubleValue" | "FloatValue" | "Int32Value" | "Int64Value" | "UInt32Value" | "UInt64Value" => {
                Self::Wrapper
            }
            _ => return None,
        })
    }
}

fn integer(entries: &[Entry<'_>], number: u32) -> Result<i64> {
    match of_field(entries, number).last().map(|entry| entry.value) {
        None => Ok(0),
        Some(Value::Varint(bits)) => Ok(bits.cast_signed()),
        Some(_) => Err(OTHER_TYPE),
    }
}

fn bytes<'a>(entries: &[Entry<'a>], number: u32) -> Result<&'a [u8]> {
    of_field(entries, number).last().map_or(Ok(&[]), Entry::bytes)
}

/// The length of a Duration, or the time of a Timestamp.
fn nanoseconds(entries: &[Entry<'_>]) -> Result<i128> {
    let seconds = integer(entries, 1)?;
    let fraction = integer(entries, 2)?;
    Ok(i128::from(seconds) * NANOS_PER_SECOND + i128::from(fraction))
}

fn duration(nanoseconds: i128) -> String {
    let sign = if nanoseconds < 0 { "-" } else { "" };
    let length = nanoseconds.abs();
    let seconds = format!("{}.{:09}", length / NANOS_PER_SECOND, length % NANOS_PER_SECOND);
    format!("{sign}{}s", seconds.trim_end_matches('0').trim_end_matches('.'))
}

/// The default name of a field in JSON.
#[must_use]
pub fn camel_case(path: &str) -> String {
    let mut words = path.split('_');
    let mut text = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        text.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        text.extend(letters);
    }
    text
}

impl Reader<'_> {
    pub fn well_known(&mut self, known: WellKnown, message: &Message, entries: &[Entry<'_>]) -> Result<()> {
        match known {
            WellKnown::Any if entries.is_empty() => self.out.raw("{}"),
            WellKnown::Any => self.any(utf8(bytes(entries, 1)?)?, bytes(entries, 2)?),
            WellKnown::Decimal => {
                let scale = integer(entries, 3)?;
                self.out.decimal(bytes(entries, 1)?, scale)
            }
            WellKnown::Duration => self.out.quoted(duration(nanoseconds(entries)?)),
            WellKnown::FieldMask => {
                let paths = entries.iter().map(|entry| Ok(camel_case(utf8(entry.bytes()?)?)));
                self.out.value(paths.collect::<Result<Vec<_>>>()?.join(","))
            }
            WellKnown::Timestamp => match Clock::Utc.format(nanoseconds(entries)?) {
                Some(text) => self.out.quoted(text),
                None => self.object(message, entries, Wanted::ALL),
            },
            WellKnown::Value => match entries.first().and_then(|entry| message.field(entry.number)) {
                Some(field) if field.name != "null_value" => {
                    self.field(field, of_field(entries, field.number), Wanted::ALL)
                }
                _ => self.out.raw("null"),
            },
            WellKnown::Wrapper => {
                self.field(message.field(1).ok_or(OTHER_TYPE)?, of_field(entries, 1), Wanted::ALL)
            }
        }
    }

    /// The contents stay bytes unless the schema has their type.
    fn any(&mut self, type_url: &str, contents: &[u8]) -> Result<()> {
        let position = type_url.rsplit('/').next().and_then(|name| self.layout.position_of(name));
        let pieces = [Entry::outermost(contents)];
        self.out.raw("{")?;
        self.out.key("@type")?;
        self.out.value(type_url)?;
        match position.map(|position| self.layout.message(position)).transpose()? {
            Some(message) if message.well_known.is_none() => {
                let entries = self.entries(message, &pieces)?;
                self.fields(message, &entries, Wanted::ALL)?;
            }
            Some(message) => {
                self.out.key("value")?;
                self.message(message, &pieces, Wanted::ALL)?;
            }
            None => {
                self.out.key("value")?;
                self.scalar(Kind::Bytes, Value::Bytes(contents))?;
            }
        }
        self.out.raw("}")
    }
}
