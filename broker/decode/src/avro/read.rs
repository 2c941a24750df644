//! Turns Avro's binary encoding into JSON.

use super::{Layout, Meaning, Member, Node};
use crate::hex;
use crate::input::{Input, Result};
use crate::output::{Output, Wanted, utf8};
use uuid::Uuid;

impl Layout {
    pub(crate) fn read(&self, input: Input<'_>, wanted: Wanted<'_>, mut out: Output) -> Result<Vec<u8>> {
        if self.is_raw_bytes() {
            out.quoted(hex::format(input.0))?;
            return Ok(out.finish());
        }
        let mut reader = Reader { nodes: &self.nodes, input, out };
        reader.value(self.root, wanted)?;
        if reader.input.0.is_empty() {
            Ok(reader.out.finish())
        } else {
            Err("bytes remain after the last field")
        }
    }
}

struct Reader<'a> {
    nodes: &'a [Node],
    input: Input<'a>,
    out: Output,
}

impl<'a> Reader<'a> {
    fn node(&self, position: usize) -> Result<&'a Node> {
        self.nodes.get(position).ok_or("the schema lacks a type")
    }

    fn bytes(&mut self, size: Option<usize>) -> Result<&'a [u8]> {
        match size {
            Some(size) => self.input.take(size),
            None => with_length(&mut self.input),
        }
    }

    fn choose<T>(&mut self, choices: &'a [T]) -> Result<&'a T> {
        let index = usize::try_from(self.input.zigzag()?).ok();
        index.and_then(|index| choices.get(index)).ok_or("an enum or a union has an unknown index")
    }

    /// Arrays and maps consist of blocks, each of which begins with its number of items.
    fn each_item(&mut self, read: impl Fn(&mut Self) -> Result<()>) -> Result<()> {
        loop {
            let count = self.input.zigzag()?;
            if count == 0 {
                return Ok(());
            }
            if count < 0 {
                let _block_bytes = self.input.zigzag()?;
            }
            for _ in 0..count.unsigned_abs() {
                read(self)?;
            }
        }
    }

    fn value(&mut self, position: usize, wanted: Wanted<'_>) -> Result<()> {
        self.out.descend()?;
        match self.node(position)? {
            Node::Null => self.out.raw("null"),
            Node::Boolean => match self.input.array()? {
                [byte @ (0 | 1)] => self.out.value(byte == 1),
                _ => Err("a boolean is neither 0 nor 1"),
            },
            Node::Int | Node::Long => self.out.value(self.input.zigzag()?),
            Node::Float => self.out.float(f32::from_le_bytes(self.input.array()?)),
            Node::Double => self.out.float(f64::from_le_bytes(self.input.array()?)),
            Node::String => self.out.value(utf8(with_length(&mut self.input)?)?),
            Node::Bytes { size, meaning } => self.binary(*size, *meaning),
            Node::Time(clock, unit) => {
                let count = self.input.zigzag()?;
                match clock.format(i128::from(count) * unit.nanoseconds()) {
                    Some(text) => self.out.quoted(text),
                    None => self.out.value(count),
                }
            }
            Node::Enum(symbols) => self.choose(symbols).and_then(|symbol| self.out.value(symbol)),
            Node::Array(item) => self.array(*item, wanted.in_elements()),
            Node::Map(item) => self.map(*item, wanted),
            Node::Union { branches, is_tagged } => {
                let branch = self.choose(branches)?;
                if *is_tagged && branch.name != "null" {
                    self.record(std::slice::from_ref(branch), wanted)
                } else {
                    self.value(branch.node, wanted)
                }
            }
            Node::Record(fields) => self.record(fields, wanted),
        }?;
        self.out.ascend();
        Ok(())
    }

    fn binary(&mut self, size: Option<usize>, meaning: Meaning) -> Result<()> {
        let bytes = self.bytes(size)?;
        match meaning {
            Meaning::Raw => self.out.quoted(hex::format(bytes)),
            Meaning::UuidText => self.out.value(utf8(bytes)?),
            Meaning::Decimal { scale, .. } => self.out.decimal(bytes, scale),
            Meaning::BigDecimal => {
                let mut inner = Input(bytes);
                let unscaled = with_length(&mut inner)?;
                self.out.decimal(unscaled, inner.zigzag()?)
            }
            Meaning::Uuid => {
                self.out.quoted(Uuid::from_slice(bytes).map_err(|_| "a UUID does not have 16 bytes")?)
            }
        }
    }

    fn array(&mut self, item: usize, wanted: Wanted<'_>) -> Result<()> {
        self.out.raw("[")?;
        self.each_item(|reader| {
            reader.out.separate()?;
            reader.value(item, wanted)
        })?;
        self.out.raw("]")
    }

    fn map(&mut self, item: usize, wanted: Wanted<'_>) -> Result<()> {
        self.out.raw("{")?;
        self.each_item(|reader| {
            let key = utf8(reader.bytes(None)?)?;
            reader.field(key, item, wanted)
        })?;
        self.out.raw("}")
    }

    fn record(&mut self, fields: &[Member], wanted: Wanted<'_>) -> Result<()> {
        self.out.raw("{")?;
        for field in fields {
            self.field(&field.name, field.node, wanted)?;
        }
        self.out.raw("}")
    }

    fn field(&mut self, name: &str, position: usize, wanted: Wanted<'_>) -> Result<()> {
        let Some(wanted) = wanted.in_field(name) else { return self.skip(position) };
        self.out.key(name)?;
        self.value(position, wanted)
    }

    fn skip(&mut self, position: usize) -> Result<()> {
        self.out.descend()?;
        match self.node(position)? {
            Node::Null => {}
            Node::Boolean | Node::Int | Node::Long | Node::Time(..) | Node::Enum(_) => {
                _ = self.input.varint()?
            }
            Node::Float => _ = self.input.take(size_of::<f32>())?,
            Node::Double => _ = self.input.take(size_of::<f64>())?,
            Node::String => _ = self.bytes(None)?,
            Node::Bytes { size, .. } => _ = self.bytes(*size)?,
            Node::Array(item) => self.each_item(|reader| reader.skip(*item))?,
            Node::Map(item) => {
                self.each_item(|reader| reader.bytes(None).and_then(|_key| reader.skip(*item)))?
            }
            Node::Union { branches, .. } => {
                self.choose(branches).and_then(|branch| self.skip(branch.node))?
            }
            Node::Record(fields) => fields.iter().try_for_each(|field| self.skip(field.node))?,
        }
        self.out.ascend();
        Ok(())
    }
}

fn with_length<'a>(input: &mut Input<'a>) -> Result<&'a [u8]> {
    let length = input.zigzag()?;
    input.take(length)
}
