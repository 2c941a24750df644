//! Finds where a time ends in a search, so that none of its words becomes a term of its own.

use crate::decimal::Decimal;
use ottla_admin::time;

/// As in `now - 1 day 12 hours`.
pub const MAX_WORDS: usize = 6;
/// Other names get the hint for any word after a value.
const ZONES: &str = "utc gmt z am pm ago wet west bst cet cest mez mesz eet eest msk ist sgt hkt jst kst awst acst \
                     aest aedt nzst nzdt brt ast adt est edt cst cdt mst mdt pst pdt et ct mt pt";
const REGIONS: [&str; 7] = ["africa/", "america/", "asia/", "atlantic/", "australia/", "europe/", "pacific/"];

/// Takes no number for a time.
pub fn is_time(text: &str) -> bool {
    Decimal::parse(text.as_bytes()).is_none() && time::parse_ns(text).is_ok()
}

/// Whether a word after a time looks like a further part of it.
pub fn may_continue(word: &str) -> bool {
    let word = word.to_ascii_lowercase();
    let name = word.split(['+', '-']).next().unwrap_or_default();
    name.is_empty() && !word.starts_with("--")
        || name.starts_with(|first: char| first.is_ascii_digit())
        || ZONES.split(' ').any(|zone| zone == name)
        || REGIONS.iter().any(|region| name.starts_with(region))
}

/// Whether the word begins like `now-48h`.
pub fn is_meant_as_distance(word: &str) -> bool {
    let word = word.to_ascii_lowercase();
    ["now", "today", "yesterday"]
        .iter()
        .filter_map(|start| word.strip_prefix(start))
        .any(|rest| rest.starts_with(['+', '-', '(', '/']))
}

/// Quotes keep `'08:00'` and `'now'` a text, but nobody sorts texts by `'now-48h'`.
pub fn is_time_in_quotes(text: &str) -> bool {
    text.contains(char::is_alphabetic) && text.contains(char::is_numeric)
}
