//! Reads the small text files that settings refer to.

use std::io::Read;
use std::path::Path;

const MAX_BYTES: usize = 16 << 20;

/// Returns the text without a byte order mark. The error names the file, and never quotes it.
pub fn read_text(path: &Path) -> Result<String, String> {
    let failed = |cause: &dyn std::fmt::Display| format!("cannot read the file {}: {cause}", path.display());
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path).map_err(|error| failed(&error))?;
    if file.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes).map_err(|error| failed(&error))? > MAX_BYTES {
        return Err(failed(&"it is larger than 16 MiB"));
    }
    decode(&bytes).ok_or_else(|| failed(&"it begins like UTF-16, but is not"))
}

/// A line that is not UTF-8 is ISO 8859-1, as in Java. Deciding by line keeps a comment from changing a password.
fn decode(bytes: &[u8]) -> Option<String> {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let (pairs, []) = bytes.as_chunks() else { return None };
        char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>().ok()
    };
    let line = |line: &[u8]| {
        let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
        str::from_utf8(line).map_or_else(|_| line.iter().copied().map(char::from).collect(), str::to_owned)
    };
    let text = match bytes {
        [0xff, 0xfe, ..] | [1..=255, 0, ..] => utf16(u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, 1..=255, ..] => utf16(u16::from_be_bytes)?,
        _ => bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')).map(line).collect(),
    };
    Some(text.trim_start_matches('\u{feff}').to_owned())
}
