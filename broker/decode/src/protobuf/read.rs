//! Turns Protobuf into its standard JSON, with three differences: fields keep the names of the schema, 64-bit integers
//! are numbers, and a field that the schema lacks is shown under its number.

use super::wire::{self, Entry, OTHER_TYPE, Value, of_field};
use super::{Count, Field, Kind, Layout, Message};
use crate::input::{Input, Result, from_zigzag};
use crate::output::{Output, Wanted, utf8};
use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use std::collections::BTreeMap;

impl Layout {
    pub(crate) fn read(
        &self,
        message: &Message,
        bytes: &[u8],
        wanted: Wanted<'_>,
        out: Output,
    ) -> Result<Vec<u8>> {
        let mut reader = Reader { layout: self, out };
        reader.message(message, &[Entry::outermost(bytes)], wanted)?;
        Ok(reader.out.finish())
    }
}

impl Message {
    pub(super) fn field(&self, number: u32) -> Option<&Field> {
        self.fields.get(self.fields.binary_search_by_key(&number, |field| field.number).ok()?)
    }

    /// Of the fields of a `oneof`, only the one that comes last in the record is set.
    fn remove_overridden(&self, entries: &mut Vec<Entry<'_>>) {
        if !self.fields.iter().any(|field| matches!(field.count, Count::OneOf(_))) {
            return;
        }
        let oneof = |entry: &Entry<'_>| match self.field(entry.number)?.count {
            Count::OneOf(index) => Some(index),
            _ => None,
        };
        let mut last_numbers = BTreeMap::new();
        last_numbers.extend(entries.iter().filter_map(|entry| Some((oneof(entry)?, entry.number))));
        entries
            .retain(|entry| oneof(entry).is_none_or(|index| last_numbers.get(&index) == Some(&entry.number)));
    }
}

pub(super) struct Reader<'a> {
    pub layout: &'a Layout,
    pub out: Output,
}

impl Reader<'_> {
    /// The entries that count, sorted by number.
    pub fn entries<'b>(&mut self, message: &Message, pieces: &[Entry<'b>]) -> Result<Vec<Entry<'b>>> {
        self.out.spend(message.fields.len())?;
        let mut entries = wire::entries(pieces, &mut self.out)?;
        message.remove_overridden(&mut entries);
        entries.sort_by_key(|entry| entry.number);
        Ok(entries)
    }

    pub fn message(&mut self, message: &Message, pieces: &[Entry<'_>], wanted: Wanted<'_>) -> Result<()> {
        self.out.descend()?;
        let entries = self.entries(message, pieces)?;
        match message.well_known {
            Some(known) => self.well_known(known, message, &entries)?,
            None => self.object(message, &entries, wanted)?,
        }
        self.out.ascend();
        Ok(())
    }

    pub fn object(&mut self, message: &Message, entries: &[Entry<'_>], wanted: Wanted<'_>) -> Result<()> {
        self.out.raw("{")?;
        self.fields(message, entries, wanted)?;
        self.out.raw("}")
    }

    pub fn fields(&mut self, message: &Message, entries: &[Entry<'_>], wanted: Wanted<'_>) -> Result<()> {
        for field in &message.fields {
            let Some(wanted) = wanted.in_field(&field.name) else { continue };
            let own = of_field(entries, field.number);
            let is_unset = own.is_empty() && matches!(field.count, Count::Optional | Count::OneOf(_));
            if !is_unset {
                self.out.key(&field.name)?;
                self.field(field, own, wanted)?;
            }
        }
        let may_want_a_number = wanted.0.first().is_none_or(|name| name.parse::<u32>().is_ok());
        if may_want_a_number { self.unknown_fields(message, entries) } else { Ok(()) }
    }

    fn unknown_fields(&mut self, message: &Message, entries: &[Entry<'_>]) -> Result<()> {
        for own in entries.chunk_by(|left, right| left.number == right.number) {
            let Some(first) = own.first().filter(|first| message.field(first.number).is_none()) else {
                continue;
            };
            self.out.key(&first.number.to_string())?;
            self.out.raw("[")?;
            for entry in own {
                let guess = match entry.value {
                    Value::Varint(_) => Kind::Int64,
                    Value::Fixed64(_) => Kind::Fixed64,
                    Value::Fixed32(_) => Kind::Fixed32,
                    Value::Bytes(bytes) if crate::is_printable(bytes) => Kind::String,
                    Value::Bytes(_) => Kind::Bytes,
                };
                self.out.separate()?;
                self.scalar(guess, entry.value)?;
            }
            self.out.raw("]")?;
        }
        Ok(())
    }

    pub fn field(&mut self, field: &Field, own: &[Entry<'_>], wanted: Wanted<'_>) -> Result<()> {
        match (field.count, field.kind) {
            (Count::List, kind) => self.list(kind, own, wanted.in_elements()),
            (Count::Map, Kind::Message(pair)) => self.map(self.layout.message(pair)?, own),
            (_, kind) => self.single(kind, own, wanted),
        }
    }

    fn single(&mut self, kind: Kind, own: &[Entry<'_>], wanted: Wanted<'_>) -> Result<()> {
        match (kind, own.last()) {
            (Kind::Message(position), _) => self.message(self.layout.message(position)?, own, wanted),
            (_, Some(last)) => self.scalar(kind, last.value),
            (_, None) => self.scalar(kind, kind.zero()?),
        }
    }

    fn list(&mut self, kind: Kind, own: &[Entry<'_>], wanted: Wanted<'_>) -> Result<()> {
        self.out.raw("[")?;
        for entry in own {
            if let (Value::Bytes(bytes), true) = (entry.value, kind.is_packable()) {
                let mut packed = Input(bytes);
                while !packed.0.is_empty() {
                    self.out.separate()?;
                    self.scalar(kind, kind.read(&mut packed)?)?;
                }
            } else {
                self.out.separate()?;
                self.single(kind, &[*entry], wanted)?;
            }
        }
        self.out.raw("]")
    }

    fn map(&mut self, pair: &Message, own: &[Entry<'_>]) -> Result<()> {
        let [key, value] = pair.fields.as_slice() else { return Err("the schema has a malformed map") };
        let quote = if key.kind == Kind::String { "" } else { "\"" };
        self.out.raw("{")?;
        for entry in own {
            let entries = self.entries(pair, &[*entry])?;
            self.out.separate()?;
            self.out.raw(quote)?;
            self.single(key.kind, of_field(&entries, key.number), Wanted::ALL)?;
            self.out.raw(quote)?;
            self.out.raw(":")?;
            self.single(value.kind, of_field(&entries, value.number), Wanted::ALL)?;
        }
        self.out.raw("}")
    }

    pub fn scalar(&mut self, kind: Kind, value: Value<'_>) -> Result<()> {
        let out = &mut self.out;
        match (kind, value) {
            (Kind::Double, Value::Fixed64(bits)) => out.float(f64::from_bits(bits)),
            (Kind::Float, Value::Fixed32(bits)) => out.float(f32::from_bits(bits)),
            (Kind::Int32, Value::Varint(bits)) => out.value(bits as i32),
            (Kind::Uint32, Value::Varint(bits)) => out.value(bits as u32),
            (Kind::Sint32 | Kind::Sint64, Value::Varint(bits)) => out.value(from_zigzag(bits)),
            (Kind::Int64, Value::Varint(bits)) | (Kind::Sfixed64, Value::Fixed64(bits)) => {
                out.value(bits.cast_signed())
            }
            (Kind::Uint64, Value::Varint(bits)) | (Kind::Fixed64, Value::Fixed64(bits)) => out.value(bits),
            (Kind::Fixed32, Value::Fixed32(bits)) => out.value(bits),
            (Kind::Sfixed32, Value::Fixed32(bits)) => out.value(bits.cast_signed()),
            (Kind::Bool, Value::Varint(bits)) => out.value(bits != 0),
            (Kind::String, Value::Bytes(bytes)) => out.value(utf8(bytes)?),
            (Kind::Bytes, Value::Bytes(bytes)) => out.quoted(Base64Display::new(bytes, &STANDARD)),
            (Kind::Enum(position), Value::Varint(bits)) => {
                let symbols = self.layout.enums.get(position).ok_or("the schema lacks an enum")?;
                let number = bits as i32;
                match symbols.get(symbols.partition_point(|(known, _)| *known < number)) {
                    Some((known, name)) if *known == number => out.value(name),
                    _ => out.value(number),
                }
            }
            _ => Err(OTHER_TYPE),
        }
    }
}
