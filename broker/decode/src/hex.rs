//! Writes and reads bytes as hex digits.

/// Formats bytes as `0x00ff`.
#[must_use]
pub fn format(bytes: &[u8]) -> String {
    format!("0x{}", ::hex::encode(bytes))
}

/// Reads pairs of digits, with or without blanks and a leading `0x`.
#[must_use]
pub fn parse(text: &str) -> Option<Vec<u8>> {
    let text = text.trim_start();
    let letters = text.strip_prefix("0x").unwrap_or(text).chars().filter(|letter| !letter.is_whitespace());
    ::hex::decode(letters.collect::<String>()).ok()
}
