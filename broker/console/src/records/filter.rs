//! The language of a search (see `docs/develop/console.md`). It executes nothing, and matches in linear time.

use super::json;
use ottla_records::RecordRef;
use regex::bytes::{Regex, RegexBuilder};

const MAX_BYTES: usize = 1_000;
const MAX_TERMS: usize = 8;
const MAX_REGEX_BYTES: usize = 128 << 10;

/// Terms of which all must match.
#[derive(Debug, Default)]
pub struct Filter(Vec<Term>);

#[derive(Debug)]
struct Term {
    field: Field,
    pattern: Regex,
    /// The whole text that the field must have.
    exact: Option<String>,
    /// JSON without escapes can have the field only if it matches this, which is much faster to find out.
    outline: Option<Regex>,
}

#[derive(Debug)]
enum Field {
    Any,
    /// A path that is not empty leads into JSON.
    Key(Vec<String>),
    Value(Vec<String>),
    Header(String),
}

impl Filter {
    pub fn parse(text: &str) -> Result<Self, String> {
        let (mut rest, mut terms) = (text.trim(), Vec::new());
        while !rest.is_empty() {
            if terms.len() == MAX_TERMS || text.len() > MAX_BYTES {
                return Err(format!(
                    "A search may have {MAX_TERMS} terms and {MAX_BYTES} bytes. Put a phrase in quotes."
                ));
            }
            let (term, after) = Term::parse(rest)?;
            terms.push(term);
            rest = after.trim_start();
        }
        Ok(Self(terms))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn matches(&self, record: &RecordRef<'_>) -> bool {
        self.0.iter().all(|term| term.matches(record))
    }
}

/// Writes any text as the operand of a term.
pub fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Splits off a field, and returns whether `=` follows it.
fn field(text: &str) -> Option<(Field, bool, &str)> {
    let (name, rest) = text.split_once([':', '=']).filter(|(name, _)| !name.contains(char::is_whitespace))?;
    let mut parts = name.split('.').map(str::to_owned);
    let field = match parts.next()?.as_str() {
        "key" => Field::Key(parts.collect()),
        "value" => Field::Value(parts.collect()),
        _ => Field::Header(name.strip_prefix("header.").or(name.strip_prefix("headers."))?.to_owned()),
    };
    Some((field, text.as_bytes().get(name.len()) == Some(&b'='), rest))
}

/// Splits off a text between two marks, of which the second ends a word.
fn enclosed(text: &str, mark: char) -> Option<(&str, &str)> {
    let (inner, mut is_escaped) = (text.strip_prefix(mark)?, false);
    let (end, _) = inner.char_indices().find(|(_, letter)| {
        let was_escaped = is_escaped;
        is_escaped = !was_escaped && *letter == '\\';
        !was_escaped && *letter == mark
    })?;
    inner
        .get(..end)
        .zip(inner.get(end + 1..).filter(|rest| rest.chars().next().is_none_or(char::is_whitespace)))
}

/// Matches the text as it is, and as JSON encoders write it that escape all but ASCII.
fn literal_pattern(text: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte @ ..128) => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    let escaped = (!text.is_ascii()).then(|| String::from_iter(text.encode_utf16().map(escape)));
    Vec::from_iter([text].into_iter().chain(escaped.as_deref()).map(regex::escape)).join("|")
}

fn unusable(regex: &str, error: &regex::Error) -> String {
    let reason = error.to_string().lines().last().unwrap_or_default().replace("error: ", "");
    format!(
        "/{regex}/ is not a usable regular expression: {}. Put it in quotes to search for the text.",
        reason.trim_end_matches('.')
    )
}

impl Field {
    /// The end of a path into JSON, unless that may be an index.
    fn last_name(&self) -> Option<&String> {
        let (Self::Key(path) | Self::Value(path)) = self else { return None };
        path.last().filter(|name| name.parse::<usize>().is_err())
    }
}

impl Term {
    /// Returns the first term, and the text after it.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        let (field, is_exact, text) = field(text).unwrap_or((Field::Any, false, text));
        let regex = enclosed(text, '/').filter(|_| !is_exact);
        let (operand, rest) = match enclosed(text, '"') {
            Some((inner, rest)) => {
                (serde_json::from_str(&format!("\"{inner}\"")).unwrap_or_else(|_| inner.to_owned()), rest)
            }
            None => {
                let (word, rest) = regex.or(text.split_once(char::is_whitespace)).unwrap_or((text, ""));
                (word.to_owned(), rest)
            }
        };
        let is_literal = regex.is_none();
        let source = if is_literal { literal_pattern(&operand) } else { operand.clone() };
        let compile = |source: &str| {
            let mut builder = RegexBuilder::new(source);
            builder.case_insensitive(is_literal && !is_exact).unicode(!source.is_ascii());
            builder.size_limit(MAX_REGEX_BYTES).dfa_size_limit(MAX_REGEX_BYTES).build()
        };
        let pattern = compile(&source).map_err(|error| unusable(&operand, &error))?;
        let outline = field.last_name().filter(|_| is_literal).and_then(|name| {
            let (name, before) = (regex::escape(name), if is_exact { "" } else { r#"(?-u:[^"])*"# });
            compile(&format!(r#"(?-i:{name})"\s*:\s*(?:\[|"?{before}(?:{source}))"#)).ok()
        });
        Ok((Self { field, pattern, exact: is_exact.then_some(operand), outline }, rest))
    }

    fn test(&self, bytes: &[u8]) -> bool {
        self.exact.as_ref().map_or_else(|| self.pattern.is_match(bytes), |exact| exact.as_bytes() == bytes)
    }

    fn test_at(&self, bytes: Option<&[u8]>, path: &[String]) -> bool {
        let Some(bytes) = bytes else { return path.is_empty() && self.exact.as_deref() == Some("null") };
        if path.is_empty() {
            return self.test(bytes);
        }
        let may_match = self.outline.as_ref().is_none_or(|outline| outline.is_match(bytes))
            || memchr::memchr(b'\\', bytes).is_some();
        may_match && json::any_field(bytes, path, &|scalar| self.test(scalar))
    }

    fn matches(&self, record: &RecordRef<'_>) -> bool {
        match &self.field {
            Field::Key(path) => self.test_at(record.key, path),
            Field::Value(path) => self.test_at(record.value, path),
            Field::Header(name) => record
                .headers()
                .any(|(key, value)| key == name.as_bytes() && self.test(value.unwrap_or_default())),
            Field::Any => {
                let headers = record.headers().flat_map(|(key, value)| [Some(key), value]);
                [record.key, record.value].into_iter().chain(headers).flatten().any(|bytes| self.test(bytes))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};

    const VALUE: &str = r#"{"skip":{"id":1},"user":{"id":70,"name":"Zoë K"},"tags":[1,2],
        "items":[{"sku":"a"},{"sku" : "b"}],"url":"/x/y","user.city":"Århus"}"#;

    /// A record with an escape takes another path, which must agree.
    fn matches(search: &str) -> bool {
        let result = matches_value(search, VALUE);
        assert_eq!(result, matches_value(search, &VALUE.replace('ë', r"\u00eb")), "{search}");
        result
    }

    fn matches_value(search: &str, value: &str) -> bool {
        let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
        builder
            .append(0, Some(b"Order-17"), Some(value.as_bytes()), &[("trace.id", Some(&b"abc"[..]))])
            .unwrap();
        let records = RecordBatch::new(&builder.build()).unwrap().records(1 << 20).unwrap();
        Filter::parse(search).unwrap().matches(&records.refs().next().unwrap().unwrap())
    }

    #[test]
    fn terms_select_by_key_header_field_and_text() {
        for search in [
            "",
            "order",
            "key:der-1",
            "key=Order-17",
            r"key:/^O.*\d$/",
            "header.trace.id=abc",
            "header.trace.id:",
            "ABC",
            "århus",
            "/x/y",
            r#""id":70"#,
            "zoë",
            "value.user.city=Århus",
            "value.user.id=70",
            "value.user.id:0",
            "value.url:X/",
            "value.tags=2",
            "value.tags.0=1",
            r#"value.user.name="Zoë K""#,
            "value.items.sku=b",
            "value.items.1.sku=b",
            "key:17 value.user.id:/^7/",
        ] {
            assert!(matches(search), "{search}");
        }
        for search in [
            "value=null",
            "key=order-17",
            "key=Order-1",
            "key:/^order/",
            "header.trace:",
            "value:abc",
            "value.id=1",
            "value.user.id=7",
            "value.items.0.sku=b",
            "order none",
        ] {
            assert!(!matches(search), "{search}");
        }
    }

    #[test]
    fn costly_and_malformed_searches_are_refused() {
        for search in ["/(/", "/(a{1000}){1000}/", "a b c d e f g h i", &"x".repeat(1_001)] {
            assert!(Filter::parse(search).is_err(), "{search}");
        }
    }
}
