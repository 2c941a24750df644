//! Recognizes a piece of JSON in a search, such as `"id": 7,` from an opened record, and finds it in any spacing.

use crate::decimal::Decimal;

const PUNCTUATION: [char; 6] = ['{', '}', '[', ']', ',', ':'];
const BLANKS: &str = r"[ \t\r\n]*";

/// Splits at the first mark that no backslash escapes.
pub fn split_at_mark(text: &str, mark: char) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|next| {
        let is_end = !is_escaped && next == mark;
        is_escaped = !is_escaped && next == '\\';
        is_end
    })
}

/// A string that is not closed takes all of the text, because rows are cut at any place.
fn split_token(text: &str) -> Option<(&str, &str)> {
    if text.starts_with(PUNCTUATION) {
        return text.split_at_checked(1);
    }
    if let Some(inside) = text.strip_prefix('"') {
        let (_, after) = split_at_mark(inside, '"').unwrap_or_default();
        return text.split_at_checked(text.len() - after.len());
    }
    let end = text.find(|next: char| next.is_whitespace() || next == ')' || PUNCTUATION.contains(&next));
    let (word, after) = text.split_at_checked(end.unwrap_or(text.len()))?;
    let is_literal = ["true", "false", "null"].contains(&word) || Decimal::parse(word.as_bytes()).is_some();
    is_literal.then_some((word, after))
}

/// The tokens for as long as they can follow each other in JSON, and the text after them.
fn split_tokens(text: &str) -> (Vec<&str>, &str) {
    let mut tokens = Vec::new();
    let mut rest = text;
    while let Some((token, after)) = split_token(rest.trim_start()) {
        let expects_value = tokens.last().is_none_or(|last| ["{", "[", ",", ":"].contains(last));
        if !expects_value && !["}", "]", ",", ":"].contains(&token) {
            break;
        }
        tokens.push(token);
        rest = after;
    }
    (tokens, rest)
}

/// Splits off JSON that begins with the name of a field, possibly after brackets. The piece has no blanks between
/// its tokens, and no comma at its end.
pub fn split_json(text: &str) -> Option<(String, &str)> {
    let (mut tokens, rest) = split_tokens(text);
    let mut inner = tokens.iter().skip_while(|token| ["{", "["].contains(token));
    let has_name = inner.next()?.starts_with('"') && *inner.next()? == ":";
    tokens.pop_if(|last| *last == ",");
    has_name.then(|| (tokens.concat(), rest))
}

/// A regular expression for a piece that [`split_json`] has returned. `literal` gives that for one token.
pub fn pattern(piece: &str, is_whole: bool, literal: fn(&str) -> String) -> String {
    let (tokens, _) = split_tokens(piece);
    let spaced = Vec::from_iter(tokens.iter().map(|token| format!("(?:{})", literal(token)))).join(BLANKS);
    let ends_in_word =
        tokens.last().is_some_and(|last| !last.starts_with('"') && !last.starts_with(PUNCTUATION));
    match (is_whole, ends_in_word) {
        (true, _) => format!("^{spaced}$"),
        // `"id":7` is no part of `"id":70`.
        (false, true) => format!(r"{spaced}(?:[ \t\r\n,}}\]]|$)"),
        (false, false) => spaced,
    }
}
