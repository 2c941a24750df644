//! Translates a pattern of `java.util.regex` for the `regex` crate.
//!
//! Java's predefined classes match only ASCII, while those of the same name in `regex` match all of Unicode.

const POSIX_CLASSES: [&str; 13] = [
    "ASCII", "Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space",
    "Upper", "XDigit",
];

pub(super) fn translate(java: &str) -> String {
    let (mut translated, mut rest) = (String::new(), java);
    while let Some((before, after)) = rest.split_once('\\')
        && let Some(escaped) = after.chars().next()
    {
        let (text, after) = escape(escaped, &after[escaped.len_utf8()..]);
        translated.extend([before, &text]);
        rest = after;
    }
    translated + rest
}

/// Translates what follows a backslash, and returns the part of `rest` that does not belong to it.
fn escape(escaped: char, rest: &str) -> (String, &str) {
    let negation = if escaped.is_ascii_uppercase() { "^" } else { "" };
    let class = |name: &str| format!("[[:{negation}{name}:]]");
    let posix = rest.strip_prefix('{').and_then(|rest| rest.split_once('}'));
    let text = match (escaped, posix.filter(|(name, _)| POSIX_CLASSES.contains(name))) {
        ('Q', _) => {
            let (literal, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
            return (regex::escape(literal), rest);
        }
        ('p' | 'P', Some((name, rest))) => return (class(&name.to_ascii_lowercase()), rest),
        ('d' | 'D', _) => class("digit"),
        ('s' | 'S', _) => class("space"),
        ('w' | 'W', _) => class("word"),
        ('h' | 'H', _) => format!(r"[{negation}\t\p{{Zs}}\x{{180e}}]"),
        ('v' | 'V', _) => format!(r"[{negation}\n-\r\x85\x{{2028}}\x{{2029}}]"),
        ('Z', _) => r"\z".to_owned(),
        ('<' | '>', _) => escaped.to_string(),
        _ => format!("\\{escaped}"),
    };
    (text, rest)
}
