//! Splits a Protobuf message into its entries, without a schema.

use super::Kind;
use crate::input::{Input, Result};
use crate::output::Output;

const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const WITH_LENGTH: u64 = 2;
const GROUP_START: u64 = 3;
const GROUP_END: u64 = 4;
const FIXED_32: u64 = 5;

pub(super) const OTHER_TYPE: &str = "a field has another type";
const MALFORMED: &str = "it is not Protobuf";
/// The entries of a message are in memory together, which this keeps in proportion to the limit for JSON.
const WORK_FOR_ENTRY: usize = 16;

#[derive(Debug, Clone, Copy)]
pub(super) enum Value<'a> {
    Varint(u64),
    Fixed64(u64),
    Fixed32(u32),
    Bytes(&'a [u8]),
}

/// One occurrence of a field.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry<'a> {
    pub number: u32,
    pub value: Value<'a>,
}

impl<'a> Entry<'a> {
    /// Wraps a whole message.
    pub const fn outermost(bytes: &'a [u8]) -> Self {
        Self { number: 0, value: Value::Bytes(bytes) }
    }

    pub const fn bytes(&self) -> Result<&'a [u8]> {
        match self.value {
            Value::Bytes(bytes) => Ok(bytes),
            _ => Err(OTHER_TYPE),
        }
    }
}

impl Kind {
    const fn wire_type(self) -> u64 {
        match self {
            Self::Double | Self::Fixed64 | Self::Sfixed64 => FIXED_64,
            Self::Float | Self::Fixed32 | Self::Sfixed32 => FIXED_32,
            Self::String | Self::Bytes | Self::Message(_) => WITH_LENGTH,
            _ => VARINT,
        }
    }

    /// Several values of such a type can follow each other in one entry.
    pub(super) const fn is_packable(self) -> bool {
        self.wire_type() != WITH_LENGTH
    }

    pub(super) fn read<'a>(self, input: &mut Input<'a>) -> Result<Value<'a>> {
        read_value(input, self.wire_type())
    }

    pub(super) fn zero(self) -> Result<Value<'static>> {
        self.read(&mut Input(&[0; 8]))
    }
}

/// The entries of a message in their order. A message that occurs several times is the sum of its `pieces`.
pub(super) fn entries<'a>(pieces: &[Entry<'a>], out: &mut Output) -> Result<Vec<Entry<'a>>> {
    let mut entries = Vec::with_capacity(16);
    for piece in pieces {
        let mut input = Input(piece.bytes()?);
        while !input.0.is_empty() {
            out.spend(WORK_FOR_ENTRY)?;
            let tag = input.varint()?;
            let Ok(number @ 1..) = u32::try_from(tag >> 3) else { return Err(MALFORMED) };
            let value = match tag & 7 {
                GROUP_START => Value::Bytes(read_group(&mut input, out)?),
                wire_type => read_value(&mut input, wire_type)?,
            };
            entries.push(Entry { number, value });
        }
    }
    Ok(entries)
}

fn read_value<'a>(input: &mut Input<'a>, wire_type: u64) -> Result<Value<'a>> {
    Ok(match wire_type {
        VARINT => Value::Varint(input.varint()?),
        FIXED_64 => Value::Fixed64(u64::from_le_bytes(input.array()?)),
        FIXED_32 => Value::Fixed32(u32::from_le_bytes(input.array()?)),
        WITH_LENGTH => {
            let length = input.varint()?;
            Value::Bytes(input.take(length)?)
        }
        _ => return Err(MALFORMED),
    })
}

/// A group is a message that has a closing tag instead of a length.
fn read_group<'a>(input: &mut Input<'a>, out: &mut Output) -> Result<&'a [u8]> {
    let start = input.0;
    let mut open_groups = 1_usize;
    loop {
        out.spend(1)?;
        let length = start.len() - input.0.len();
        match input.varint()? & 7 {
            GROUP_END if open_groups == 1 => return Input(start).take(length),
            GROUP_END => open_groups -= 1,
            GROUP_START => open_groups += 1,
            wire_type => _ = read_value(input, wire_type)?,
        }
    }
}

/// The entries of one field among entries that are sorted by number.
pub(super) fn of_field<'e, 'a>(sorted: &'e [Entry<'a>], number: u32) -> &'e [Entry<'a>] {
    let start = sorted.partition_point(|entry| entry.number < number);
    let end = sorted.partition_point(|entry| entry.number <= number);
    sorted.get(start..end).unwrap_or_default()
}
