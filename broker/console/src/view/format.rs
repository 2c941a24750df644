//! Formats numbers and times for pages.

use ottla_admin::amount::Amount;
use ottla_admin::{text, time};

pub fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "–".to_owned(), |value| value.to_string())
}

/// Groups the digits, as in `1,234,567`.
pub fn number(value: impl TryInto<i128>) -> String {
    let value = value.try_into().unwrap_or(i128::MAX);
    let mut text = value.to_string();
    for at in (usize::from(value < 0) + 1..text.len()).rev().skip(2).step_by(3) {
        text.insert(at, ',');
    }
    text
}

pub fn amount(amount: Amount) -> String {
    capitalized(&amount.format(number))
}

pub fn count(value: impl TryInto<i128>, thing: &str) -> String {
    let number = number(value);
    format!("{number} {thing}{}", if number == "1" { "" } else { "s" })
}

pub fn rate(bytes_per_second: u64) -> String {
    format!("{}/s", text::bytes(bytes_per_second))
}

pub fn latency(micros: u64) -> String {
    match micros {
        0..1_000 => format!("{micros} µs"),
        1_000..1_000_000 => format!("{:.1} ms", micros as f64 / 1e3),
        _ => format!("{:.1} s", micros as f64 / 1e6),
    }
}

/// The time in UTC, in a form that the console's fields accept.
pub fn timestamp(time_ms: i64) -> String {
    or_dash((time_ms != -1).then(|| time::format(time_ms).replace('T', " ").replace('Z', "")))
}

pub fn shortened(text: &str, max_chars: usize) -> String {
    format!("{text:.max_chars$}{}", if text.chars().nth(max_chars).is_some() { "…" } else { "" })
}

pub fn capitalized(text: &str) -> String {
    text.chars().take(1).flat_map(char::to_uppercase).chain(text.chars().skip(1)).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn digits_are_grouped_in_threes() {
        assert_eq!(
            [0, 999, 1_000, -100, -123_456, 1_234_567].map(super::number),
            ["0", "999", "1,000", "-100", "-123,456", "1,234,567"]
        );
    }
}
