//! Writes and reads bytes as hex digits.

/// Formats bytes as `0x00ff`.
#[must_use]
pub fn format(bytes: &[u8]) -> String {
    let halves = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    "0x".chars().chain(halves.filter_map(|half| char::from_digit(half.into(), 16))).collect()
}

/// Reads pairs of digits, with or without blanks and a leading `0x`.
#[must_use]
pub fn parse(text: &str) -> Option<Vec<u8>> {
    let text = text.trim_start();
    let letters = text.strip_prefix("0x").unwrap_or(text).chars().filter(|letter| !letter.is_whitespace());
    let digits: Vec<u8> = letters.map(|letter| Some(letter.to_digit(16)? as u8)).collect::<Option<_>>()?;
    let (pairs, rest) = digits.as_chunks();
    rest.is_empty().then(|| pairs.iter().map(|[high, low]| high << 4 | low).collect())
}
