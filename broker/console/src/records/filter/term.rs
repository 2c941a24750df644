//! One condition of a search, which tests the stored bytes and what the decoder makes of them.

use super::decimal::Decimal;
use super::{pasted, quoted};
use crate::records::scan::part_of;
use crate::records::{json, view};
use ottla_admin::time;
use ottla_decode::json::unescaped;
use ottla_decode::{Decoded, Decoder, Format, Part, Side, hex};
use ottla_records::RecordRef;
use regex::bytes::{Regex, RegexBuilder};
use std::cmp::Ordering;
use std::fmt;

const MAX_REGEX_BYTES: usize = 128 << 10;
/// Both a date and a time in Unix seconds have this length.
const MIN_TIME_BYTES: usize = 10;
const MAX_TIME_BYTES: usize = 100;
/// Hex digits take twice the memory of their bytes. An operand with `0x` needs none, and is found anywhere.
const MAX_HEX_BYTES: usize = 64 << 10;

#[derive(Debug)]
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

#[derive(Debug)]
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

/// Takes no number for a time.
pub fn is_date(text: &str) -> bool {
    text.contains('-') && time::parse_ns(text).is_ok()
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
        let time_ns = time::parse_ns(&operand).ok().filter(|_| operand.len() >= MIN_TIME_BYTES);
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

    pub fn matches(&self, record: &RecordRef<'_>, decoder: &Decoder) -> bool {
        let test = |side, path: &[String]| self.test_part(part_of(record, side, decoder).as_ref(), path);
        let test_header = |value: Option<&[u8]>| {
            self.test_part(value.map(|bytes| Part::plain(bytes, Format::Auto)).as_ref(), &[])
        };
        match &self.field {
            Field::Key(path) => test(Side::Key, path),
            Field::Value(path) => test(Side::Value, path),
            Field::Header(wanted) => record.headers().any(|(name, value)| {
                name == wanted.as_bytes() && (self.asks_for_presence() || test_header(value))
            }),
            Field::Any if self.rules_out(record, decoder) => false,
            Field::Any => {
                test(Side::Key, &[])
                    || test(Side::Value, &[])
                    || record.headers().any(|(name, value)| self.test_text(name) || test_header(value))
            }
        }
    }

    /// Without a schema or an escape, a word is shown only if it is stored. One pass then covers all parts.
    fn rules_out(&self, record: &RecordRef<'_>, decoder: &Decoder) -> bool {
        let is_literal = |side| part_of(record, side, decoder).as_ref().is_none_or(Part::is_literal);
        self.is_word
            && is_literal(Side::Key)
            && is_literal(Side::Value)
            && memchr::memchr(b'\\', record.encoded).is_none()
            && !self.pattern.is_match(record.encoded)
    }

    fn asks_for_presence(&self) -> bool {
        self.relation == Relation::Contains && self.operand.is_empty()
    }

    fn test_part(&self, part: Option<&Part<'_>>, path: &[String]) -> bool {
        let Some(part) = part else {
            return path.is_empty() && self.operand == "null" && self.test_text(b"null");
        };
        if path.is_empty() {
            return self.test_whole(part);
        }
        let may_match = !part.is_literal()
            || self.outline.as_ref().is_none_or(|outline| outline.is_match(part.bytes))
            || memchr::memchr(b'\\', part.bytes).is_some();
        let has_field = |text: &[u8]| json::any_field(text, path, &|value| self.test_json(value));
        may_match
            && match part.decode_field(path) {
                Decoded::Json { text, .. } => has_field(&text),
                Decoded::Text(text) => has_field(text),
                Decoded::Number { .. } | Decoded::Bytes { .. } => false,
            }
    }

    fn test_whole(&self, part: &Part<'_>) -> bool {
        let bytes = part.bytes;
        if self.test_hex(bytes) {
            return true;
        }
        if part.is_simple_text() {
            return self.test_text(bytes);
        }
        let decoded = part.decode();
        match &decoded {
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
            Decoded::Bytes { .. } if matches!(self.relation, Relation::Compares { .. }) => false,
            Decoded::Bytes { reason, .. } => {
                self.test_text(bytes)
                    || view::is_shown_as_hex(bytes, *reason)
                        && self.test_text(&decoded.beginning(MAX_HEX_BYTES))
            }
        }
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
            Field::Key(path) => write!(out, "key.{}", path.join("."))?,
            Field::Value(path) => write!(out, "value.{}", path.join("."))?,
            Field::Header(name) => write!(out, "header.{name}")?,
        }
        let is_text = self.number.is_none() && self.bytes.is_none() && self.operand != "null";
        let operand = if is_text { quoted(&self.operand) } else { self.operand.clone() };
        match self.relation {
            Relation::Contains if self.asks_for_presence() => write!(out, " exists"),
            Relation::Contains => write!(out, " contains {operand}"),
            Relation::MatchesRegex => write!(out, " matches /{}/", self.operand),
            Relation::HasJson { is_whole: true } => write!(out, " is the JSON {}", self.operand),
            Relation::HasJson { is_whole: false } => write!(out, " contains the JSON {}", self.operand),
            Relation::Equals => write!(out, " is {operand}"),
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
