//! Escapes the characters with which a record or a name could control a terminal, forge a line or hide text.
//!
//! The escapes are those of JSON, so a line of JSON keeps its meaning when it is escaped.

use std::borrow::Cow;
use std::io::{self, Write};

/// True for C0 and C1 controls, line separators, and bidirectional and invisible formatting characters. The
/// joiners U+200C and U+200D are left alone, because several scripts and emoji need them.
fn needs_escape(character: char) -> bool {
    character.is_control()
        || matches!(character,
            '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}'
            | '\u{feff}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}')
}

/// Returns `text` as one printable line.
pub fn line(text: &str) -> Cow<'_, str> {
    if !text.contains(needs_escape) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\n' | '\r' | '\t' => escaped.extend(character.escape_default()),
            _ if needs_escape(character) => {
                escaped
                    .extend(character.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")));
            }
            _ => escaped.push(character),
        }
    }
    escaped.into()
}

/// Keeps the line breaks of a message, but indents its later lines, so that none passes for another message.
pub fn message(text: &str) -> String {
    let indented = |(index, text): (usize, &str)| {
        let indent = if index == 0 || text.starts_with(' ') { "" } else { "  " };
        format!("{indent}{}", line(text))
    };
    text.lines().enumerate().map(indented).collect::<Vec<_>>().join("\n")
}

/// Writes `bytes` as one printable line, with `\xff` for a byte that is not UTF-8.
pub fn write_bytes(out: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    bytes
        .utf8_chunks()
        .try_for_each(|part| write!(out, "{}{}", line(part.valid()), part.invalid().escape_ascii()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controls_are_escaped_and_ordinary_text_is_not() {
        assert_eq!(line("a\x1b[2J\r\n\x7f\u{9b}\u{202e}"), r"a\u001b[2J\r\n\u007f\u009b\u202e");
        let ordinary = "CN=Zoë\\, \"注文\" שלום 👩\u{200d}💻";
        assert_eq!(line(ordinary), ordinary);
        assert_eq!(message("a\x07\nerror: b\n   c"), "a\\u0007\n  error: b\n   c");
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let all: String =
            ('\0'..=char::MAX).filter(|it| needs_escape(*it)).flat_map(|it| ['\\', it]).collect();
        let json = serde_json::to_string(&all).unwrap();
        assert!(line(&json).is_ascii());
        assert_eq!(serde_json::from_str::<String>(&line(&json)).unwrap(), all);
    }
}
