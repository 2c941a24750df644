//! Writes the JSON of one record, and bounds its size, its depth and the work for it.

use crate::input::Result;
use num_bigint::{BigInt, Sign};
use serde::Serialize;
use std::fmt::Display;
use std::io::{self, Write};

const TOO_LARGE: &str = "it is too large as JSON";
const MAX_DEPTH: usize = 100;
/// A few bytes can stand for a billion nulls, so the JSON must also stay in proportion to its record.
const MAX_EXPANSION: usize = 1000;
const ALWAYS_ALLOWED_BYTES: usize = 128 << 10;
/// The time for printing a number grows with the square of its length.
const MAX_DECIMAL_BYTES: usize = 512;
/// A decimal with more places is written with an exponent.
const MAX_PLACES: usize = 100;

/// The path to the only field that is needed, as a search writes it. An empty path selects everything.
#[derive(Clone, Copy)]
pub(crate) struct Wanted<'a>(pub &'a [String]);

impl Wanted<'_> {
    pub const ALL: Self = Self(&[]);

    /// Returns `None` if the field can be left out.
    pub fn in_field(self, name: &str) -> Option<Self> {
        let Some((first, rest)) = self.0.split_first() else { return Some(self) };
        match name.strip_prefix(first.as_str())? {
            "" => Some(Self(rest)),
            more => more.starts_with('.').then_some(Self::ALL),
        }
    }

    /// All elements are kept, so that they keep their indexes.
    pub fn in_elements(self) -> Self {
        match self.0 {
            [index, rest @ ..] if index.parse::<usize>().is_ok() => Self(rest),
            _ => self,
        }
    }
}

pub(crate) struct Output {
    json: Vec<u8>,
    max_bytes: usize,
    /// Bounds the work that writes nothing, such as skipping a value.
    work_left: usize,
    depth: usize,
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.len() > self.max_bytes - self.json.len() {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        self.json.extend_from_slice(bytes);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Output {
    pub fn new(record_bytes: usize, max_bytes: usize) -> Result<Self> {
        if record_bytes > max_bytes {
            return Err(TOO_LARGE);
        }
        let max_bytes = record_bytes.saturating_mul(MAX_EXPANSION).max(ALWAYS_ALLOWED_BYTES).min(max_bytes);
        Ok(Self { json: Vec::with_capacity(512), max_bytes, work_left: max_bytes, depth: 0 })
    }

    pub fn finish(self) -> Vec<u8> {
        self.json
    }

    /// One unit of work counts like one byte of JSON.
    pub fn spend(&mut self, work: usize) -> Result<()> {
        self.work_left = self.work_left.checked_sub(work).ok_or(TOO_LARGE)?;
        Ok(())
    }

    /// Every recursion begins with this, and ends with [`Self::ascend`] unless it fails.
    pub fn descend(&mut self) -> Result<()> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err("it is nested too deeply");
        }
        self.spend(1)
    }

    pub fn ascend(&mut self) {
        self.depth -= 1;
    }

    pub fn raw(&mut self, text: &str) -> Result<()> {
        self.write_all(text.as_bytes()).map_err(|_| TOO_LARGE)
    }

    pub fn value(&mut self, value: impl Serialize) -> Result<()> {
        serde_json::to_writer(self, &value).map_err(|_| TOO_LARGE)
    }

    /// The text must need no escapes.
    pub fn quoted(&mut self, text: impl Display) -> Result<()> {
        write!(self, "\"{text}\"").map_err(|_| TOO_LARGE)
    }

    /// Begins an element of an array.
    pub fn separate(&mut self) -> Result<()> {
        if matches!(self.json.last(), Some(b'{' | b'[')) { Ok(()) } else { self.raw(",") }
    }

    /// Begins a field of an object.
    pub fn key(&mut self, name: &str) -> Result<()> {
        self.separate()?;
        self.value(name)?;
        self.raw(":")
    }

    pub fn float(&mut self, value: impl Serialize + Into<f64> + Copy) -> Result<()> {
        match value.into() {
            f64::INFINITY => self.quoted("Infinity"),
            f64::NEG_INFINITY => self.quoted("-Infinity"),
            wide if wide.is_nan() => self.quoted("NaN"),
            _ => self.value(value),
        }
    }

    /// Writes a big-endian, signed number with `scale` digits after the point.
    pub fn decimal(&mut self, unscaled: &[u8], scale: i64) -> Result<()> {
        if unscaled.len() > MAX_DECIMAL_BYTES {
            return Err("a decimal has too many digits");
        }
        let (sign, magnitude) = BigInt::from_signed_bytes_be(unscaled).into_parts();
        if sign == Sign::Minus {
            self.raw("-")?;
        }
        let Ok(places @ ..=MAX_PLACES) = usize::try_from(scale) else {
            return self.raw(&format!("{magnitude}e{}", scale.saturating_neg()));
        };
        let mut digits = format!("{magnitude:0width$}", width = places + 1);
        if places > 0 {
            digits.insert(digits.len() - places, '.');
        }
        self.raw(&digits)
    }
}

pub(crate) fn utf8(bytes: &[u8]) -> Result<&str> {
    str::from_utf8(bytes).map_err(|_| "a string is not UTF-8")
}
