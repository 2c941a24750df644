//! Turns users' files into text.
//!
//! Text is UTF-8, or the encoding that its byte order mark names. An error never quotes the text, which may be a secret.

mod properties;
mod stream;

pub use properties::{Property, PropertyError, parse_each, parse_properties};
pub use stream::Transcoder;

use encoding_rs::{Encoding, UTF_8};
use std::io::{self, Read};
use std::path::Path;

/// The limit of the files that settings refer to.
const MAX_SETTINGS_BYTES: usize = 16 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it is neither UTF-8 nor UTF-16 with a byte order mark; save the text as UTF-8")]
pub struct NotText;

/// Returns the text without its byte order mark.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    // UTF-16 without a mark and UTF-32 decode without an error, but have zeros between their characters.
    if is_malformed || text.contains('\0') { Err(NotText) } else { Ok(text.into_owned()) }
}

/// Reads a file of at most `max_bytes`. The caller names the file in the error.
pub fn read(path: &Path, max_bytes: usize) -> io::Result<String> {
    decode(&read_bytes(path, max_bytes)?).map_err(io::Error::other)
}

/// Reads a file that a setting refers to. The error names the file.
pub fn read_text(path: &Path) -> Result<String, String> {
    read(path, MAX_SETTINGS_BYTES).map_err(|error| unreadable(path, &error))
}

/// Like [`read_text`], for Java's properties, in which a line that is not UTF-8 is ISO 8859-1.
pub fn read_properties(path: &Path) -> Result<String, String> {
    let bytes = read_bytes(path, MAX_SETTINGS_BYTES).map_err(|error| unreadable(path, &error))?;
    decode_properties(&bytes).map_err(|error| unreadable(path, &error))
}

/// Deciding by line keeps a comment from changing a password.
fn decode_properties(bytes: &[u8]) -> Result<String, NotText> {
    if Encoding::for_bom(bytes).is_some_and(|(encoding, _)| encoding != UTF_8) {
        return decode(bytes);
    }
    let decode_line = |line: &[u8]| {
        // Joining two files leaves a mark at the start of a line.
        let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
        decode(line).or_else(|_| decode(encoding_rs::mem::decode_latin1(line).as_bytes()))
    };
    bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')).map(decode_line).collect()
}

fn read_bytes(path: &Path, max_bytes: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if std::fs::File::open(path)?.take(max_bytes as u64 + 1).read_to_end(&mut bytes)? > max_bytes {
        return Err(io::Error::other(format!("it is larger than {} MiB", max_bytes >> 20)));
    }
    Ok(bytes)
}

fn unreadable(path: &Path, cause: &dyn std::fmt::Display) -> String {
    format!("cannot read the file {}: {cause}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn a_byte_order_mark_names_the_encoding() {
        let marked = "\u{feff}a=ä😀\r\n";
        let files = [
            marked.into(),
            marked[3..].into(),
            utf16(marked, u16::to_le_bytes),
            utf16(marked, u16::to_be_bytes),
        ];
        for file in files {
            assert_eq!(decode(&file).as_deref(), Ok("a=ä😀\r\n"));
            assert_eq!(decode_properties(&file).as_deref(), Ok("a=ä😀\r\n"));
        }
    }

    #[test]
    fn no_encoding_is_guessed() {
        let unmarked = [utf16("a=b", u16::to_le_bytes), utf16("a=b", u16::to_be_bytes)];
        for file in [&unmarked[0][..], &unmarked[1], b"\xff\xfe\0\0a\0\0\0", b"\xff\xfea"] {
            assert_eq!([decode(file), decode_properties(file)], [Err(NotText), Err(NotText)], "{file:?}");
        }
        assert_eq!(decode(b"caf\xe9"), Err(NotText));
    }

    #[test]
    fn a_comment_in_latin_1_changes_no_other_line_of_properties() {
        assert_eq!(decode_properties(b"# caf\xe9\na=\xc3\xa4").as_deref(), Ok("# café\na=ä"));
    }
}
