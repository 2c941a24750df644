//! Reads JSON in place, so that numbers and the order of fields stay as they were written.

use serde::Deserializer;
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;

pub fn validate(bytes: &[u8]) -> Result<(), serde_json::Error> {
    serde_json::from_slice::<serde::de::IgnoredAny>(bytes).map(drop)
}

/// The names and values of an object. A map would hide that a name appears twice.
pub fn members(object: &str) -> Result<Vec<(String, &RawValue)>, serde_json::Error> {
    let mut input = serde_json::Deserializer::from_str(object);
    let members = input.deserialize_map(Members)?;
    input.end().map(|()| members)
}

struct Members;

impl<'a> Visitor<'a> for Members {
    type Value = Vec<(String, &'a RawValue)>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| object.next_entry().transpose()).collect()
    }
}

/// Whether the text begins and ends like an object, an array or a string.
pub(super) fn is_enclosed(text: &[u8]) -> bool {
    matches!(text.trim_ascii(), [b'{', .., b'}'] | [b'[', .., b']'] | [b'"', .., b'"'])
}

/// The same JSON without the escapes that it does not need: `"R\u0026D\n"` becomes `"R&D\n"`.
#[must_use]
pub fn readable(json: &[u8]) -> Cow<'_, [u8]> {
    resolve(json, |letter| !letter.is_control() && !matches!(letter, '"' | '\\'))
}

/// The text with all escapes resolved, which may no longer be JSON.
#[must_use]
pub fn unescaped(json: &[u8]) -> Cow<'_, [u8]> {
    resolve(json, |_| true)
}

/// Malformed escapes stay as they are.
fn resolve(json: &[u8], is_wanted: impl Fn(char) -> bool) -> Cow<'_, [u8]> {
    if memchr::memchr(b'\\', json).is_none() {
        return json.into();
    }
    let mut resolved = Vec::with_capacity(json.len());
    let mut rest = json;
    while let Some((plain, escaped)) = memchr::memchr(b'\\', rest).and_then(|at| rest.split_at_checked(at)) {
        resolved.extend_from_slice(plain);
        let found = first_escape(escaped);
        let length = found.map_or(1, |(_, length)| length);
        let (source, after) = escaped.split_at_checked(length).unwrap_or((escaped, &[]));
        match found {
            Some((letter, _)) if is_wanted(letter) => {
                resolved.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
            }
            _ => resolved.extend_from_slice(source),
        }
        rest = after;
    }
    resolved.extend_from_slice(rest);
    resolved.into()
}

/// The character and the length of the escape with which `text` begins.
fn first_escape(text: &[u8]) -> Option<(char, usize)> {
    const UNIT_BYTES: usize = r"\u0000".len();
    let letter = match text.get(1)? {
        b'u' => {
            // A character beyond the first plane is written as two units of UTF-16.
            let units = text.as_chunks::<UNIT_BYTES>().0.iter().take(2).map_while(|unit| utf16_unit(unit));
            let letter = char::decode_utf16(units).next()?.ok()?;
            return Some((letter, letter.len_utf16() * UNIT_BYTES));
        }
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        same @ (b'"' | b'\\' | b'/') => char::from(*same),
        _ => return None,
    };
    Some((letter, 2))
}

fn utf16_unit(escape: &[u8]) -> Option<u16> {
    let mut digits = escape.strip_prefix(br"\u")?.iter();
    digits.try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readable_json_has_the_same_value() {
        let json = br#""R\u0026D \ud83d\ude00 a\/b \\u0041 \u0022 \u005c \n \u0000""#;
        assert_eq!(*readable(json), *r#""R&D 😀 a/b \\u0041 \u0022 \u005c \n \u0000""#.as_bytes());
        let value: String = serde_json::from_slice(json).unwrap();
        assert_eq!(serde_json::from_slice::<String>(&readable(json)).unwrap(), value);
        assert_eq!(*unescaped(json), *format!("\"{value}\"").as_bytes());
    }

    #[test]
    fn malformed_escapes_stay() {
        for text in [r"\", r"\u12", r"\ud83d", r"\ude00\ud83d", r"\u+123", r"C:\Users"] {
            assert_eq!(*unescaped(text.as_bytes()), *text.as_bytes());
        }
    }
}
