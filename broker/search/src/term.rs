//! One condition of a search, which tests the stored bytes and what the decoder makes of them.

use crate::decimal::Decimal;
use crate::verdict::combine;
use crate::{Record, Undecoded, Verdict, json, pasted, path, quoted};
use ottla_admin::time;
use ottla_decode::json::unescaped;
use ottla_decode::{Decoded, Decoder, Format, Part, Reason, Side, hex};
use regex::bytes::{Regex, RegexBuilder};
use std::cmp::Ordering;
use std::fmt;

const MAX_REGEX_BYTES: usize = 128 << 10;
/// A time in Unix seconds has this length.
const MIN_TIME_BYTES: usize = 10;
const MAX_TIME_BYTES: usize = 100;
/// Hex digits take twice the memory of their bytes. An operand with `0x` needs none, and is found anywhere.
const MAX_HEX_BYTES: usize = 64 << 10;
/// A row shows longer binary data by its letters, because names and other strings are often among them.
const SHOWN_HEX_BYTES: usize = 32;

#[derive(Debug, Clone)]
pub enum Field {
    Any,
    /// A path that is not empty leads into JSON.
    Key(Vec<String>),
    Value(Vec<String>),
    Header(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relation {
    Contains,
    MatchesRegex,
    Equals,
    /// The operand is a piece of JSON, whose spacing does not matter.
    HasJson {
        is_whole: bool,
    },
    Compares {
        order: Ordering,
        or_equal: bool,
    },
}

#[derive(Debug, Clone)]
pub struct Term {
    field: Field,
    relation: Relation,
    operand: String,
    /// Finds the operand in a text.
    pattern: Regex,
    /// The operand's value, if it is a number.
    number: Option<Decimal>,
    /// The operand's time, if it begins with a date or is long enough for a Unix time.
    time_ns: Option<i128>,
    /// The operand's bytes, if it has the form `0x00ff`.
    bytes: Option<Vec<u8>>,
    /// JSON without escapes can have the field only if it matches this, which is much faster to find out.
    outline: Option<Regex>,
    /// The term looks for a text that no number, hex or null is shown with.
    is_word: bool,
}

impl Field {
    /// The end of a path into JSON, unless that may be an index.
    fn last_name(&self) -> Option<&String> {
        let (Self::Key(path) | Self::Value(path)) = self else { return None };
        path.last().filter(|name| name.parse::<usize>().is_err())
    }
}

/// Pages show control characters as escapes, so a text that was copied from a page also stands for those.
fn literal_pattern(text: &str) -> String {
    match str::from_utf8(&unescaped(text.as_bytes())) {
        Ok(resolved) if resolved != text => format!("{}|{}", regex::escape(text), regex::escape(resolved)),
        _ => regex::escape(text),
    }
}

fn unusable(operand: &str, relation: Relation, error: &regex::Error) -> String {
    if relation != Relation::MatchesRegex {
        return "A text of this search is too long. Search for a part of it.".to_owned();
    }
    let reason = error.to_string().lines().last().unwrap_or_default().replace("error: ", "");
    format!(
        "/{operand}/ is not a usable regular expression: {}. Put it in quotes to search for the text.",
        reason.trim_end_matches('.')
    )
}

/// Whether JSON has no other way to write this number without a fraction or an exponent.
fn is_plain_integer(text: &str) -> bool {
    text.parse::<i128>().is_ok_and(|number| number != 0 && number.to_string() == text)
}

fn is_word(text: &str) -> bool {
    // Floats include `inf` and `NaN`.
    let is_in_numbers =
        |byte: &u8| byte.is_ascii_hexdigit() || b"x.+-in".contains(&byte.to_ascii_lowercase());
    text != "null" && !unescaped(text.as_bytes()).iter().all(is_in_numbers)
}

/// Whether a row shows these bytes as hex digits, which a search then finds too.
#[must_use]
pub fn is_shown_as_hex(bytes: &[u8], reason: Reason<'_>) -> bool {
    reason == Reason::Requested || bytes.len() <= SHOWN_HEX_BYTES
}

/// Whether the bytes stand for something that is unknown, rather than for themselves.
const fn hides_contents(reason: Reason<'_>) -> bool {
    !matches!(reason, Reason::Requested | Reason::Unrecognized)
}

impl Term {
    pub fn new(field: Field, relation: Relation, operand: String) -> Result<Self, String> {
        let source = match relation {
            Relation::MatchesRegex => operand.clone(),
            Relation::HasJson { is_whole } => pasted::pattern(&operand, is_whole, literal_pattern),
            _ => literal_pattern(&operand),
        };
        let compile = |source: &str| {
            let mut builder = RegexBuilder::new(source);
            builder.case_insensitive(relation == Relation::Contains).unicode(!source.is_ascii());
            builder.size_limit(MAX_REGEX_BYTES).dfa_size_limit(MAX_REGEX_BYTES).build()
        };
        let pattern = compile(&source).map_err(|error| unusable(&operand, relation, &error))?;
        let number = Decimal::parse(operand.as_bytes());
        let time_ns =
            time::absolute_ns(&operand).filter(|_| number.is_none() || operand.len() >= MIN_TIME_BYTES);
        let or_date = if time_ns.is_some() { r#"|"[0-9]{4}-"# } else { "" };
        let value_outline = match relation {
            Relation::Contains => format!(r#"[\[{{]|"?(?-u:[^"])*(?:{source})"#),
            Relation::Equals if number.is_none() && time_ns.is_none() => format!(r#"[\[{{]|"?(?:{source})"#),
            Relation::Equals if is_plain_integer(&operand) => {
                format!(r#"\[|"?{source}|-?[0-9]+[.eE]{or_date}"#)
            }
            _ => String::new(),
        };
        let name = field.last_name().map(|name| regex::escape(name));
        let outline =
            name.and_then(|name| compile(&format!(r#"(?-i:{name})"\s*:\s*(?:{value_outline})"#)).ok());
        let bytes = hex::parse(&operand).filter(|bytes| operand.starts_with("0x") && !bytes.is_empty());
        let is_word = relation == Relation::Contains && bytes.is_none() && is_word(&operand);
        Ok(Self { field, relation, time_ns, operand, pattern, number, bytes, outline, is_word })
    }

    /// Lets the operand of a comparison be a time such as `now-48h` or `8:00`.
    pub fn with_relative_time(mut self) -> Self {
        if self.number.is_none() {
            self.time_ns = time::parse_ns(&self.operand).ok();
        }
        self
    }

    pub fn matches(&self, record: &impl Record, decoder: &Decoder) -> Verdict {
        let test = |side, path: &[String]| {
            let found = self.test_part(record.part(side, decoder).as_ref(), path);
            found.map_err(|reason| Undecoded { side, reason })
        };
        // Headers have no schemas, although their bytes can look like it.
        let test_header = |value: Option<&[u8]>| {
            let part = value.map(|bytes| Part::plain(bytes, Format::Auto));
            self.test_part(part.as_ref(), &[])
                .unwrap_or_else(|_| self.test_bytes(value.unwrap_or_default(), Reason::Unrecognized))
        };
        match &self.field {
            Field::Key(path) => test(Side::Key, path),
            Field::Value(path) => test(Side::Value, path),
            Field::Header(wanted) => Ok(record.headers().any(|(name, value)| {
                name == wanted.as_bytes() && (self.asks_for_presence() || test_header(value))
            })),
            Field::Any if self.rules_out(record, decoder) => Ok(false),
            Field::Any => {
                let sides = [Side::Key, Side::Value].into_iter().map(|side| test(side, &[]));
                let headers =
                    record.headers().map(|(name, value)| Ok(self.test_text(name) || test_header(value)));
                combine(true, sides.chain(headers))
            }
        }
    }

    /// Without a schema or an escape, a word is shown only if it is stored. One pass then covers all parts.
    fn rules_out(&self, record: &impl Record, decoder: &Decoder) -> bool {
        let is_literal = |side| record.part(side, decoder).as_ref().is_none_or(Part::is_literal);
        let lacks_word =
            |encoded| memchr::memchr(b'\\', encoded).is_none() && !self.pattern.is_match(encoded);
        self.is_word
            && is_literal(Side::Key)
            && is_literal(Side::Value)
            && record.encoded().is_some_and(lacks_word)
    }

    fn asks_for_presence(&self) -> bool {
        self.relation == Relation::Contains && self.operand.is_empty()
    }

    /// Fails with the reason why the part cannot be decoded, if the result depends on that.
    fn test_part(&self, part: Option<&Part<'_>>, path: &[String]) -> Result<bool, String> {
        let Some(part) = part else {
            return Ok(path.is_empty() && self.operand == "null" && self.test_text(b"null"));
        };
        if path.is_empty() {
            return self.test_whole(part);
        }
        let lacks_field = part.is_literal()
            && matches!(part.bytes, [b'{' | 0, .., b'}' | b'\n'])
            && self.outline.as_ref().is_some_and(|outline| !outline.is_match(part.bytes))
            && memchr::memchr(b'\\', part.bytes).is_none();
        if lacks_field {
            return Ok(false);
        }
        let has_field = |text: &[u8]| json::any_field(text, path, &|value| self.test_json(value));
        match part.decode_field(path) {
            Decoded::Json { text, .. } => Ok(has_field(&text)),
            Decoded::Text(text) => Ok(has_field(text)),
            Decoded::Number { .. } | Decoded::Bytes { reason: Reason::Requested, .. } => Ok(false),
            Decoded::Bytes { reason, .. } => Err(reason.to_string()),
        }
    }

    fn test_whole(&self, part: &Part<'_>) -> Result<bool, String> {
        let bytes = part.bytes;
        if self.test_hex(bytes) {
            return Ok(true);
        }
        if part.is_simple_text() {
            return Ok(self.test_text(bytes));
        }
        let decoded = part.decode();
        Ok(match &decoded {
            // A log line can have JSON within it.
            Decoded::Text(text) if self.relation == Relation::Contains => {
                self.test_with_and_without_escapes(text)
            }
            Decoded::Text(text) => self.test_text(text),
            Decoded::Json { text, .. } => {
                self.test_json(text.trim_ascii()) || self.test_shown_json(text, &decoded)
            }
            Decoded::Number { digits, .. } => {
                // Short binary data is taken for a number, but can still hold a word.
                let is_word = self.relation == Relation::Contains && self.number.is_none();
                self.test_json(digits.as_bytes()) || is_word && self.test_text(bytes)
            }
            Decoded::Bytes { reason, .. } if hides_contents(*reason) => {
                self.test_undecoded(bytes).ok_or_else(|| reason.to_string())?
            }
            Decoded::Bytes { reason, .. } => self.test_bytes(bytes, *reason),
        })
    }

    fn test_bytes(&self, bytes: &[u8], reason: Reason<'_>) -> bool {
        let digits = || Decoded::Bytes { bytes, reason }.beginning(MAX_HEX_BYTES).into_owned();
        !matches!(self.relation, Relation::Compares { .. })
            && (self.test_text(bytes) || is_shown_as_hex(bytes, reason) && self.test_text(&digits()))
    }

    /// Only the presence, the stored bytes and the words among them are known of a part that cannot be decoded.
    fn test_undecoded(&self, bytes: &[u8]) -> Option<bool> {
        let asks_for_tombstone = self.relation == Relation::Equals && self.operand == "null";
        if asks_for_tombstone || self.bytes.is_some() {
            return Some(false);
        }
        (self.asks_for_presence() || self.is_word && self.test_text(bytes)).then_some(true)
    }

    /// Tests JSON with its quotes and escapes, where those differ from what [`Self::test_json`] sees.
    fn test_shown_json(&self, text: &[u8], decoded: &Decoded<'_>) -> bool {
        match self.relation {
            Relation::Compares { .. } | Relation::HasJson { .. } => false,
            Relation::Contains => text.starts_with(b"\"") && self.test_text(&decoded.text()),
            Relation::Equals | Relation::MatchesRegex => {
                let is_as_tested =
                    matches!(text, [b'{' | b'[', .., b'}' | b']']) && memchr::memchr(b'\\', text).is_none();
                !is_as_tested && self.test_text(&decoded.text())
            }
        }
    }

    fn test_hex(&self, bytes: &[u8]) -> bool {
        match (&self.bytes, self.relation) {
            (Some(wanted), Relation::Equals) => wanted == bytes,
            (Some(wanted), Relation::Contains) => memchr::memmem::find(bytes, wanted).is_some(),
            _ => false,
        }
    }

    /// Tests a JSON value in its written form.
    fn test_json(&self, value: &[u8]) -> bool {
        let is_string = value.starts_with(b"\"");
        match (self.relation, &self.number) {
            // A string such as "007" equals only the same text, but the number 7.0 equals 7.
            (Relation::Equals, Some(number)) if !is_string => Decimal::parse(value).as_ref() == Some(number),
            (Relation::Compares { .. }, None) if !is_string && self.time_ns.is_none() => false,
            _ if is_string => self.test_text(&unescaped(json::without_quotes(value))),
            // Text in brackets can be mistaken for JSON, and its backslashes are then no escapes.
            _ => self.test_with_and_without_escapes(value),
        }
    }

    fn test_with_and_without_escapes(&self, text: &[u8]) -> bool {
        self.test_text(text) || memchr::memchr(b'\\', text).is_some() && self.test_text(&unescaped(text))
    }

    fn compare_as_time(&self, text: &[u8]) -> Option<Ordering> {
        let limit_ns = self.time_ns.filter(|_| text.len() <= MAX_TIME_BYTES)?;
        Some(time::of_field_ns(str::from_utf8(text).ok()?)?.cmp(&limit_ns))
    }

    fn test_text(&self, text: &[u8]) -> bool {
        match self.relation {
            Relation::Contains | Relation::MatchesRegex | Relation::HasJson { .. } => {
                self.pattern.is_match(text)
            }
            Relation::Equals => {
                // Two numbers are the same time in different units only by accident.
                let has_date = || self.number.is_none() || text.contains(&b'-');
                self.operand.as_bytes() == text
                    || self.compare_as_time(text).is_some_and(Ordering::is_eq) && has_date()
            }
            Relation::Compares { order, or_equal } => {
                let as_time = || self.compare_as_time(text);
                let found = match (&self.number, self.time_ns) {
                    (Some(limit), _) => {
                        Decimal::parse(text).map(|number| number.compare(limit)).or_else(as_time)
                    }
                    (None, Some(_)) => as_time(),
                    (None, None) => Some(text.cmp(self.operand.as_bytes())),
                };
                found.is_some_and(|found| found == order || or_equal && found.is_eq())
            }
        }
    }
}

impl fmt::Display for Term {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.field {
            Field::Any => write!(out, "the record")?,
            Field::Key(path) if path.is_empty() => write!(out, "the key")?,
            Field::Value(path) if path.is_empty() => write!(out, "the value")?,
            Field::Key(path) => write!(out, "key.{}", path::format(path))?,
            Field::Value(path) => write!(out, "value.{}", path::format(path))?,
            Field::Header(name) => write!(out, "header.{}", path::format(std::slice::from_ref(name)))?,
        }
        let is_text = self.number.is_none() && self.bytes.is_none() && self.operand != "null";
        let operand = if is_text { quoted(&self.operand) } else { self.operand.clone() };
        match self.relation {
            Relation::Contains if self.asks_for_presence() => write!(out, " exists"),
            Relation::Contains => write!(out, " contains {operand}"),
            Relation::MatchesRegex => write!(out, " matches /{}/", self.operand),
            Relation::HasJson { is_whole: true } => write!(out, " is the JSON {}", self.operand),
            Relation::HasJson { is_whole: false } => write!(out, " contains the JSON {}", self.operand),
            Relation::Equals => match (&self.number, self.time_ns) {
                (None, Some(time_ns)) => write!(out, " is {} as a time", time::format_ns(time_ns)),
                _ => write!(out, " is {operand}"),
            },
            Relation::Compares { order, or_equal } => {
                let sign = if order.is_lt() { "<" } else { ">" };
                let equal = if or_equal { "=" } else { "" };
                match (&self.number, self.time_ns) {
                    (Some(_), _) => write!(out, " {sign}{equal} {operand} as a number"),
                    (None, Some(time_ns)) => {
                        write!(out, " {sign}{equal} {} as a time", time::format_ns(time_ns))
                    }
                    (None, None) => write!(out, " {sign}{equal} {operand} as text"),
                }
            }
        }
    }
}
