//! Turns JSON into Avro's binary encoding. The library's own conversion would round decimals, and drop unknown fields.

use crate::Result;
use crate::encoder::write_zigzag;
use crate::json_input::{self, MAX_DIGITS, decimal, elements, expected, float, members, string};
use bigdecimal::num_bigint::Sign;
use ottla_decode::avro::{Clock, Layout, Meaning, Member, Node, Unit};
use ottla_decode::hex;
use std::cell::Cell;
use std::str::FromStr;
use uuid::Uuid;

/// A default may contain its own record.
const MAX_DEPTH: usize = 100;
/// Defaults can multiply, and so can the attempts to find the branches of nested unions.
const SPARE_VALUES: usize = 1_000_000;

pub(crate) fn encode(layout: &Layout, text: &str, out: &mut Vec<u8>) -> Result<()> {
    let json = text.trim();
    if layout.is_raw_bytes() {
        out.extend(hex_string(json)?);
    } else if matches!(layout.nodes.get(layout.root), Some(Node::String)) && !json.starts_with('"') {
        write_with_length(text.as_bytes(), out);
    } else {
        json_input::check(json)?;
        let values_left = Cell::new(json.len() + SPARE_VALUES);
        Writer { nodes: &layout.nodes, depth: 0, is_default: false, values_left: &values_left }.value(
            layout.root,
            json,
            out,
        )?;
    }
    Ok(())
}

#[derive(Clone, Copy)]
struct Writer<'a> {
    nodes: &'a [Node],
    depth: usize,
    /// A schema writes its defaults in another way: bytes as letters, and unions without their type.
    is_default: bool,
    values_left: &'a Cell<usize>,
}

fn within(place: impl std::fmt::Display) -> impl FnOnce(String) -> String {
    move |error| format!("{place}: {error}")
}

impl Writer<'_> {
    fn value(mut self, position: usize, json: &str, out: &mut Vec<u8>) -> Result<()> {
        self.depth += 1;
        let values_left = self.values_left.get().checked_sub(1).filter(|_| self.depth <= MAX_DEPTH);
        self.values_left.set(values_left.ok_or("it is nested too deeply")?);
        match self.nodes.get(position).ok_or("the schema lacks a type")? {
            Node::Null if json == "null" => {}
            Node::Null => return Err(expected("null", json)),
            Node::Boolean => out.push(literal::<bool>("true or false", json)?.into()),
            Node::Int => write_zigzag(literal::<i32>("an int", json)?.into(), out),
            Node::Long => write_zigzag(literal("a long", json)?, out),
            Node::Float => out.extend(float::<f32>("a float", json)?.to_le_bytes()),
            Node::Double => out.extend(float::<f64>("a double", json)?.to_le_bytes()),
            Node::String => write_with_length(string(json)?.as_bytes(), out),
            Node::Bytes { size, meaning } => self.bytes(*size, *meaning, json, out)?,
            Node::Time(clock, unit) => write_zigzag(time(*clock, *unit, json)?, out),
            Node::Enum(symbols) => {
                let index =
                    string(json).ok().and_then(|name| symbols.iter().position(|symbol| *symbol == name));
                write_count(
                    index.ok_or_else(|| expected(&format!("one of {:.200}", symbols.join(", ")), json))?,
                    out,
                );
            }
            Node::Array(item) => {
                write_block(elements(json)?.into_iter().enumerate(), out, |(index, element), out| {
                    self.value(*item, element, out).map_err(within(index))
                })?
            }
            Node::Map(item) => write_block(members(json)?.into_iter(), out, |(key, value), out| {
                write_with_length(key.as_bytes(), out);
                self.value(*item, value, out).map_err(within(key))
            })?,
            Node::Union { branches, is_tagged } => out.extend(self.union(branches, *is_tagged, json)?),
            Node::Record(fields) => self.record(fields, json, out)?,
        }
        Ok(())
    }

    fn record(self, fields: &[Member], json: &str, out: &mut Vec<u8>) -> Result<()> {
        let mut values: Vec<Option<&str>> = vec![None; fields.len()];
        // The fields usually come in the schema's order, so each search begins behind the last one.
        let mut candidates = fields.iter().enumerate().cycle();
        for (name, value) in members(json)? {
            let found = candidates.by_ref().take(fields.len()).find(|(_, field)| field.name == name);
            let slot = found.and_then(|(position, _)| values.get_mut(position));
            *slot.ok_or_else(|| format!("the schema has no field {name:?}"))? = Some(value);
        }
        for (field, value) in fields.iter().zip(values) {
            let missing = |_| format!("the field {:?} is missing, and has no usable default", field.name);
            match value {
                Some(value) => self.value(field.node, value, out).map_err(within(&field.name))?,
                None => {
                    let default = field.default.as_deref().unwrap_or("null");
                    Self { is_default: true, ..self }.value(field.node, default, out).map_err(missing)?;
                }
            }
        }
        Ok(())
    }

    /// Takes `{"long": 7}`, and also `7` if only one branch fits. If both forms apply, the decoder's form wins.
    fn union(self, branches: &[Member], is_tagged: bool, json: &str) -> Result<Vec<u8>> {
        let attempt = |index: usize, branch: &Member, json: &str| {
            let mut bytes = Vec::new();
            write_count(index, &mut bytes);
            self.value(branch.node, json, &mut bytes).map(|()| bytes)
        };
        let as_tagged = || {
            let [(tag, inner)] = members(json).ok()?.try_into().ok()?;
            let (index, branch) = branches.iter().enumerate().find(|(_, branch)| branch.name == tag)?;
            Some(attempt(index, branch, inner))
        };
        if is_tagged && let Some(result) = as_tagged() {
            return result;
        }
        let candidates =
            branches.iter().enumerate().filter(|(_, branch)| (branch.name == "null") == (json == "null"));
        let mut fitting = Vec::new();
        let mut errors = Vec::new();
        for (index, branch) in candidates {
            match attempt(index, branch, json) {
                Ok(bytes) if self.is_default => return Ok(bytes),
                Ok(bytes) => fitting.push((&branch.name, bytes)),
                Err(error) => errors.push(error),
            }
        }
        match (fitting.as_mut_slice(), errors.as_slice()) {
            ([(_, bytes)], _) => Ok(std::mem::take(bytes)),
            ([(name, _), ..], _) => {
                Err(format!("several types fit, so name one, as in {{\"{name}\": {json:.60}}}"))
            }
            ([], [error]) => as_tagged().unwrap_or_else(|| Err(error.clone())),
            ([], _) => {
                let names = Vec::from_iter(branches.iter().map(|branch| branch.name.as_str()));
                Err(expected(&names.join(" or "), json))
            }
        }
    }

    fn bytes(self, size: Option<usize>, meaning: Meaning, json: &str, out: &mut Vec<u8>) -> Result<()> {
        let bytes = match meaning {
            _ if self.is_default => {
                let letters: Option<Vec<u8>> =
                    string(json)?.chars().map(|letter| letter.try_into().ok()).collect();
                letters.ok_or_else(|| expected("bytes", json))?
            }
            Meaning::Raw => hex_string(json)?,
            Meaning::Uuid => literal::<Uuid>("a UUID", &string(json)?)?.into_bytes().into(),
            Meaning::UuidText => {
                let text = string(json)?;
                literal::<Uuid>("a UUID", &text)?;
                text.into()
            }
            Meaning::Decimal { precision, scale } => unscaled(json, precision, scale, size.unwrap_or(0))?,
            Meaning::BigDecimal => {
                let (number, scale) = decimal(json)?.into_bigint_and_exponent();
                let mut bytes = Vec::new();
                write_with_length(&number.to_signed_bytes_be(), &mut bytes);
                write_zigzag(scale, &mut bytes);
                bytes
            }
        };
        match size {
            None => write_with_length(&bytes, out),
            Some(size) if size == bytes.len() => out.extend(bytes),
            Some(size) => return Err(expected(&format!("{size} bytes"), json)),
        }
        Ok(())
    }
}

fn literal<T: FromStr>(what: &str, json: &str) -> Result<T> {
    json.parse().map_err(|_| expected(what, json))
}

fn hex_string(json: &str) -> Result<Vec<u8>> {
    let digits = string(json).ok().filter(|text| text.starts_with("0x"));
    digits.and_then(|digits| hex::parse(&digits)).ok_or_else(|| expected(r#"bytes such as "0x00ff""#, json))
}

/// Takes the stored number or a text, which must not be finer than the unit.
fn time(clock: Clock, unit: Unit, json: &str) -> Result<i64> {
    let of_text = || {
        let nanoseconds = clock.parse(&string(json).ok()?).filter(|it| it % unit.nanoseconds() == 0)?;
        i64::try_from(nanoseconds / unit.nanoseconds()).ok()
    };
    let is_in_range = |count: &i64| match clock {
        Clock::Date => i32::try_from(*count).is_ok(),
        Clock::TimeOfDay => (0..Unit::Days.nanoseconds() / unit.nanoseconds()).contains(&i128::from(*count)),
        Clock::Utc | Clock::Local => true,
    };
    let count = json.parse().ok().or_else(of_text).filter(is_in_range);
    count.ok_or_else(|| {
        let example = match clock {
            Clock::Date => "2026-11-22",
            Clock::TimeOfDay => "20:15:00",
            Clock::Utc => "2026-11-22T20:15:00Z",
            Clock::Local => "2026-11-22T20:15:00",
        };
        let unit = format!("{unit:?}").to_lowercase();
        expected(&format!("whole {unit}, as a number or as \"{example}\""), json)
    })
}

/// The digits of a decimal as a signed, big-endian number of at least `min_bytes`.
fn unscaled(json: &str, precision: u64, scale: i64, min_bytes: usize) -> Result<Vec<u8>> {
    if scale.unsigned_abs().max(min_bytes as u64) > MAX_DIGITS {
        return Err("the decimal of the schema has too many digits".to_owned());
    }
    let exact = decimal(json)?;
    let scaled = exact.with_scale(scale);
    if scaled != exact || scaled.digits() > precision {
        return Err(expected(&format!("at most {precision} digits, {scale} of them after the point"), json));
    }
    let filler = if scaled.sign() == Sign::Minus { 0xff } else { 0 };
    let (number, _) = scaled.into_bigint_and_exponent();
    let digits = number.to_signed_bytes_be();
    Ok([vec![filler; min_bytes.saturating_sub(digits.len())], digits].concat())
}

fn write_count(count: usize, out: &mut Vec<u8>) {
    write_zigzag(count as i64, out);
}

fn write_with_length(bytes: &[u8], out: &mut Vec<u8>) {
    write_count(bytes.len(), out);
    out.extend_from_slice(bytes);
}

/// An empty block ends an array or a map.
fn write_block<T>(
    mut items: impl ExactSizeIterator<Item = T>,
    out: &mut Vec<u8>,
    write: impl Fn(T, &mut Vec<u8>) -> Result<()>,
) -> Result<()> {
    if items.len() > 0 {
        write_count(items.len(), out);
    }
    items.try_for_each(|item| write(item, out))?;
    write_count(0, out);
    Ok(())
}
