//! Parses the name in front of an operator, such as `value.items[0].sku` or `header."trace id"`.

use crate::pasted::split_at_mark;
use crate::quoted;
use crate::syntax::{Parsed, closing_quote, refusal, resolved, split_before};
use crate::term::Field;

/// Splits at the first character outside the quotes of a step for which `is_end` holds.
pub fn split_name(text: &str, is_end: impl Fn(char) -> bool) -> (&str, &str) {
    let mut rest = text;
    loop {
        rest = split_quoted(rest).map_or(rest, |(_, after)| after);
        rest = split_before(rest, |next| is_end(next) || ".[".contains(next)).1;
        match rest.strip_prefix(['.', '[']) {
            Some(step) => rest = step,
            None => return text.split_at_checked(text.len() - rest.len()).unwrap_or((text, "")),
        }
    }
}

/// Returns `None` if the name does not begin with a part of a record.
pub fn field(name: &str) -> Parsed<Option<Field>> {
    let (part, steps) = split_before(name, |next| ".[".contains(next));
    Ok(match part.to_ascii_lowercase().as_str() {
        "key" => Some(Field::Key(path(steps)?)),
        "value" => Some(Field::Value(path(steps)?)),
        "header" | "headers" => header_name(steps).map(Field::Header),
        _ => None,
    })
}

/// The field of the value that a name such as `user.id` stands for, if it looks like one.
pub fn unqualified(name: &str) -> Option<Field> {
    let has_quotes = name.contains(|letter| closing_quote(letter).is_some());
    let is_plain = |letter: char| letter.is_alphanumeric() || "_@$-.[]*".contains(letter);
    let is_path = has_quotes
        || name.starts_with(|first: char| first.is_alphabetic() || "_@$.".contains(first))
            && name.chars().all(is_plain);
    path(&format!(".{name}")).ok().filter(|_| is_path).map(Field::Value)
}

/// Writes the steps so that they can be typed again.
pub fn format(steps: &[String]) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "_@$-.".contains(letter);
    let written =
        steps.iter().map(|step| if step.chars().all(is_plain) { step.clone() } else { quoted(step) });
    Vec::from_iter(written).join(".")
}

/// A dot is an ordinary character in the name of a header.
fn header_name(steps: &str) -> Option<String> {
    let bracketed = steps.strip_prefix('[').and_then(|inner| inner.strip_suffix(']'));
    let name = steps.strip_prefix('.').or(bracketed)?;
    Some(match split_quoted(name) {
        Some((inner, "")) => resolved(inner),
        _ => name.to_owned(),
    })
}

fn path(steps: &str) -> Parsed<Vec<String>> {
    let mut names = Vec::new();
    let mut rest = steps;
    while !rest.is_empty() {
        let (name, after) = split_step(rest).ok_or_else(|| {
            refusal(&format!("Each step of the path {steps} needs a name, or an index from 0 up"))
        })?;
        names.extend(name);
        rest = after;
    }
    Ok(names)
}

/// Parses `.name`, `."a name"`, `["a name"]` and `[0]`. The steps `[*]` and `[]` have no name.
fn split_step(text: &str) -> Option<(Option<String>, &str)> {
    let bracketed = text.strip_prefix(".[").or(text.strip_prefix('['));
    let start = bracketed.or(text.strip_prefix('.'))?;
    let (name, after) = match split_quoted(start) {
        Some((inner, after)) => (Some(resolved(inner)), after),
        None => match split_before(start, |next| ".[]".contains(next)) {
            ("" | "*", after) => bracketed.map(|_| (None, after))?,
            (index, _) if bracketed.is_some() && index.starts_with('-') => return None,
            (name, _) if name.contains(|letter| closing_quote(letter).is_some()) => return None,
            (name, after) => (Some(name.to_owned()), after),
        },
    };
    Some((name, if bracketed.is_some() { after.strip_prefix(']')? } else { after }))
}

fn split_quoted(text: &str) -> Option<(&str, &str)> {
    let mut letters = text.chars();
    let mark = closing_quote(letters.next()?)?;
    split_at_mark(letters.as_str(), mark)
}
