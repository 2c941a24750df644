//! Reads JSON as tokens, so that numbers, escapes and the order of fields stay as they were written.

use ottla_decode::json::unescaped;

/// Deeper values are neither searched nor indented further.
const MAX_DEPTH: usize = 32;

/// Yields strings with their quotes, punctuation, and other words. It accepts any bytes.
pub struct Tokens<'a>(pub &'a [u8]);

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let is_punctuation = |byte: &u8| matches!(byte, b'{' | b'}' | b'[' | b']' | b',' | b':');
        let rest = self.0.trim_ascii_start();
        let length = match rest.first()? {
            b'"' => string_length(rest)?,
            byte if is_punctuation(byte) => 1,
            _ => rest
                .iter()
                .position(|byte| is_punctuation(byte) || byte.is_ascii_whitespace())
                .unwrap_or(rest.len()),
        };
        let token;
        (token, self.0) = rest.split_at_checked(length)?;
        Some(token)
    }
}

fn string_length(text: &[u8]) -> Option<usize> {
    let mut at = 1;
    loop {
        at += memchr::memchr2(b'"', b'\\', text.get(at..)?)?;
        if text.get(at) == Some(&b'"') {
            return Some(at + 1);
        }
        at += 2;
    }
}

/// The contents of a string with their escapes, or else the token itself.
pub fn without_quotes(token: &[u8]) -> &[u8] {
    match token {
        [b'"', inner @ .., b'"'] => inner,
        _ => token,
    }
}

/// Whether a value at `path` passes the test, which gets it as it is written. An array without an index in the path
/// stands for each of its elements.
pub fn any_field(json: &[u8], path: &[String], test: &dyn Fn(&[u8]) -> bool) -> bool {
    let mut tokens = Tokens(json);
    tokens.next().is_some_and(|first| tokens.search(first, path, &Probe { json, test }, 0))
}

struct Probe<'a> {
    /// The whole text, of which the tokens hold the unread end.
    json: &'a [u8],
    test: &'a dyn Fn(&[u8]) -> bool,
}

/// The rest of a path that begins with `key`, which may itself contain dots.
fn after_key<'a>(path: &'a [String], key: &[u8]) -> Option<&'a [String]> {
    let (name, rest) = path.split_first()?;
    match key.strip_prefix(name.as_bytes())? {
        [] => Some(rest),
        more => after_key(rest, more.strip_prefix(b".")?),
    }
}

impl<'a> Tokens<'a> {
    /// The next key or value; `None` at the end of an object or array.
    fn member(&mut self) -> Option<&'a [u8]> {
        self.find(|token| !matches!(*token, b"," | b":")).filter(|token| !matches!(*token, b"}" | b"]"))
    }

    fn skip_value(&mut self, first: &[u8]) {
        let mut depth = 0;
        for token in std::iter::once(first).chain(self.map(|token| -> &[u8] { token })) {
            depth += i64::from(matches!(token, b"{" | b"[")) - i64::from(matches!(token, b"}" | b"]"));
            if depth <= 0 {
                return;
            }
        }
    }

    /// Consumes the value that begins with `first`, unless it matches.
    fn search(&mut self, first: &[u8], path: &[String], probe: &Probe<'_>, depth: usize) -> bool {
        match (first, path) {
            (b"{", [_, ..]) if depth < MAX_DEPTH => {
                while let Some(key) = self.member()
                    && let Some(value) = self.member()
                {
                    let name = without_quotes(key);
                    let name = if name.contains(&b'\\') { unescaped(name) } else { name.into() };
                    match after_key(path, &name) {
                        Some(rest) if self.search(value, rest, probe, depth + 1) => return true,
                        Some(_) => {}
                        None => self.skip_value(value),
                    }
                }
            }
            (b"{", []) => {
                let start = probe.json.len() - self.0.len() - first.len();
                self.skip_value(first);
                let object = probe.json.get(start..probe.json.len() - self.0.len()).unwrap_or_default();
                return object.ends_with(b"}") && (probe.test)(object);
            }
            (b"[", []) if self.0.trim_ascii_start().starts_with(b"]") => {
                self.skip_value(first);
                return (probe.test)(b"[]");
            }
            (b"[", _) if depth < MAX_DEPTH => {
                let indexed =
                    path.split_first().and_then(|(index, rest)| Some((index.parse::<usize>().ok()?, rest)));
                for index in 0.. {
                    let Some(value) = self.member() else { break };
                    if indexed.is_some_and(|(wanted, _)| wanted != index) {
                        self.skip_value(value);
                    } else if self.search(value, indexed.map_or(path, |(_, rest)| rest), probe, depth + 1) {
                        return true;
                    }
                }
            }
            (b"{" | b"[", _) => self.skip_value(first),
            _ => return path.is_empty() && (probe.test)(first),
        }
        false
    }
}

/// Yields each token with the white space before it, and whether it is a key.
pub fn indented(json: &[u8]) -> impl Iterator<Item = (String, &[u8], bool)> {
    let (mut tokens, mut depth, mut previous) = (Tokens(json).peekable(), 0_usize, &b""[..]);
    std::iter::from_fn(move || {
        let token = tokens.next()?;
        let (has_opened, closes) = (matches!(previous, b"{" | b"["), matches!(token, b"}" | b"]"));
        depth = (depth + usize::from(has_opened)).saturating_sub(closes.into());
        let space = match previous {
            b":" => " ".to_owned(),
            _ if previous == b"," || has_opened != closes => {
                format!("\n{}", "  ".repeat(depth.min(MAX_DEPTH)))
            }
            _ => String::new(),
        };
        previous = token;
        Some((space, token, tokens.peek().is_some_and(|next| *next == b":")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_decode::json::validate;

    #[test]
    fn indenting_keeps_every_token() {
        let json = br#"{"b":9007199254740993,"a":[1.50,{}],"b":"\"}"}"#;
        let text: String =
            indented(json).map(|(space, token, _)| space + str::from_utf8(token).unwrap()).collect();
        assert_eq!(
            text,
            "{\n  \"b\": 9007199254740993,\n  \"a\": [\n    1.50,\n    {}\n  ],\n  \"b\": \"\\\"}\"\n}"
        );
    }

    #[test]
    fn deep_and_truncated_input_matches_nothing() {
        for json in
            ["[".repeat(1_000_000), r#"{"a":"#.repeat(100_000), r#"{"a":"\"#.to_owned(), "}".to_owned()]
        {
            assert!(!any_field(json.as_bytes(), &["a".to_owned()], &|_| true));
            assert!(validate(json.as_bytes()).is_err());
        }
    }
}
