//! A parser for Java properties files (`java.util.Properties.load`).
//!
//! A trailing backslash continues a line, and the continuation's leading whitespace is dropped. `#` and `!`
//! start comments. The first unescaped `=`, `:` or whitespace separates key and value. Java's escapes for
//! control characters and Unicode are supported; any other escaped character is literal.

use std::iter::Peekable;
use std::str::Chars;

/// A key and its value, both unescaped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Property {
    pub key: String,
    /// Trailing whitespace is trimmed, as Kafka does after Java has read the file.
    pub value: String,
    /// The 1-based line on which the property starts.
    pub line: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct PropertyError {
    /// The 1-based line on which the property starts.
    pub line: usize,
    pub reason: &'static str,
}

/// Returns the properties in file order, including duplicate keys.
///
/// # Errors
///
/// Fails on a malformed Unicode escape or a value without a key.
pub fn parse_properties(text: &str) -> Result<Vec<Property>, PropertyError> {
    parse_each(text).into_iter().collect()
}

/// Like [`parse_properties`], but continues after an error.
#[must_use]
pub fn parse_each(text: &str) -> Vec<Result<Property, PropertyError>> {
    let mut properties = Vec::new();
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
    let mut lines = text.lines().enumerate();
    while let Some((number, line)) = lines.next() {
        let first = trim_start(line);
        if first.is_empty() || first == "\\" || first.starts_with(['#', '!']) {
            continue;
        }
        let mut logical = first.to_owned();
        while continues(&logical) {
            logical.pop();
            match lines.next() {
                Some((_, next)) => logical.push_str(trim_start(next)),
                None => break,
            }
        }
        let line = number + 1;
        properties.push(match split(&logical) {
            Ok((key, _)) if key.is_empty() => Err(PropertyError { line, reason: "a value without a key" }),
            Ok((key, value)) => Ok(Property { key, value, line }),
            Err(reason) => Err(PropertyError { line, reason }),
        });
    }
    properties
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\u{c}')
}

fn trim_start(line: &str) -> &str {
    line.trim_start_matches(is_blank)
}

fn continues(line: &str) -> bool {
    line.chars().rev().take_while(|c| *c == '\\').count() % 2 == 1
}

fn split(line: &str) -> Result<(String, String), &'static str> {
    let mut chars = line.chars().peekable();
    let mut key = String::new();
    while let Some(c) = chars.next_if(|c| !is_blank(*c) && !matches!(c, '=' | ':')) {
        key.push(unescape(c, &mut chars)?);
    }
    while chars.next_if(|c| is_blank(*c)).is_some() {}
    if chars.next_if(|c| matches!(c, '=' | ':')).is_some() {
        while chars.next_if(|c| is_blank(*c)).is_some() {}
    }
    let mut value = String::new();
    while let Some(c) = chars.next() {
        value.push(unescape(c, &mut chars)?);
    }
    value.truncate(value.trim_ascii_end().len());
    Ok((key, value))
}

fn unescape(c: char, chars: &mut Peekable<Chars<'_>>) -> Result<char, &'static str> {
    const MALFORMED: &str = "malformed \\uXXXX escape";
    if c != '\\' {
        return Ok(c);
    }
    match chars.next() {
        None => Ok('\\'),
        Some('t') => Ok('\t'),
        Some('n') => Ok('\n'),
        Some('r') => Ok('\r'),
        Some('f') => Ok('\u{c}'),
        Some('u') => {
            let mut units = vec![code_unit(chars).ok_or(MALFORMED)?];
            if (0xd800..0xdc00).contains(&units[0]) && chars.take(2).eq(['\\', 'u']) {
                units.extend(code_unit(chars));
            }
            char::decode_utf16(units).next().and_then(Result::ok).ok_or(MALFORMED)
        }
        Some(other) => Ok(other),
    }
}

fn code_unit(chars: &mut Peekable<Chars<'_>>) -> Option<u16> {
    (0..4).try_fold(0, |code, _| Some(code * 16 + chars.next()?.to_digit(16)? as u16))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        parse_properties(text).unwrap().into_iter().map(|property| (property.key, property.value)).collect()
    }

    fn pair(key: &str, value: &str) -> (String, String) {
        (key.to_owned(), value.to_owned())
    }

    #[test]
    fn separators_are_equals_colon_or_blank() {
        let expected = pair("key", "a value = x");
        for line in ["key=a value = x", "key : a value = x", "  key   a value = x", "key\t=\ta value = x"] {
            assert_eq!(pairs(line).first(), Some(&expected), "{line}");
        }
        assert_eq!(pairs("key"), [pair("key", "")]);
    }

    #[test]
    fn comments_and_empty_lines_are_skipped() {
        assert_eq!(pairs("# a\n! b\n\n   # c\r\nx=1 # not a comment\r\n"), [pair("x", "1 # not a comment")]);
    }

    #[test]
    fn a_backslash_continues_the_line_but_two_do_not() {
        assert_eq!(
            pairs("a=1,\\\n   2,\\\n\t3\nb=c\\\\\nd=e\\"),
            [pair("a", "1,2,3"), pair("b", "c\\"), pair("d", "e")]
        );
    }

    #[test]
    fn escapes_are_resolved_in_keys_and_values() {
        assert_eq!(pairs(r"a\=b\:c\ d=\u00e9\t\q\:"), [pair("a=b:c d", "\u{e9}\tq:")]);
    }

    #[test]
    fn errors_name_their_line() {
        let error = parse_properties("a=1\n\nb=\\u00g1").unwrap_err();
        assert_eq!(error, PropertyError { line: 3, reason: "malformed \\uXXXX escape" });
        assert_eq!(parse_properties("=x").unwrap_err().reason, "a value without a key");
    }

    #[test]
    fn a_property_knows_the_line_on_which_it_begins() {
        let properties = parse_properties("a=1\\\n2\nb=3").unwrap();
        assert_eq!(properties.iter().map(|property| property.line).collect::<Vec<_>>(), [1, 3]);
    }
}
