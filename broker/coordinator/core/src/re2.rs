//! Translates RE2 syntax, which KIP-848 and KIP-1152 prescribe, to that of the `regex` crate.
//!
//! The two differ in quoting (`\Q…\E`), literal braces, set operations in classes, and in what they refuse.
//! The Perl classes and the word boundaries know only ASCII in RE2.

/// The largest count of a repetition in RE2.
const MAX_REPEAT: u32 = 1_000;
/// The limit on classes that reach beyond ASCII in a case-insensitive expression. The compiler folds the case of
/// each of their code points, which can be a million.
const MAX_FOLDED_CLASSES: usize = 16;
pub const MAX_PATTERN_BYTES: usize = 4_096;

type Translated<T> = Result<T, &'static str>;

/// The characters that `.` has to match.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Alphabet {
    /// Sufficient for topic names, and compiled to far smaller automata.
    Ascii,
    Unicode,
}

/// Translates an expression so that it matches entire names. The result may contain octal escapes.
pub fn anchored(pattern: &str, alphabet: Alphabet) -> Result<String, String> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(format!("longer than {MAX_PATTERN_BYTES} bytes"));
    }
    Ok(format!("^(?:{})$", translate(pattern, alphabet)?))
}

fn translate(pattern: &str, alphabet: Alphabet) -> Translated<String> {
    let mut translator = Translator {
        rest: pattern,
        out: String::new(),
        depth: 0,
        alphabet,
        ignores_case: false,
        unicode_classes: 0,
    };
    while !translator.rest.is_empty() {
        translator.atom()?;
        if translator.repetition()? && translator.repetition()? {
            return Err("invalid nested repetition operator");
        }
    }
    if translator.ignores_case && translator.unicode_classes > MAX_FOLDED_CLASSES {
        return Err("too many Unicode classes in a case-insensitive expression");
    }
    if translator.depth == 0 { Ok(translator.out) } else { Err("missing closing )") }
}

struct Translator<'a> {
    rest: &'a str,
    out: String,
    depth: usize,
    alphabet: Alphabet,
    /// True if any group has the flag `i`.
    ignores_case: bool,
    /// The number of properties (`\p`) and of bracketed classes with members beyond ASCII.
    unicode_classes: usize,
}

impl Translator<'_> {
    fn next(&mut self) -> Translated<char> {
        let next = self.rest.chars().next().ok_or("unexpected end of the expression")?;
        self.rest = &self.rest[next.len_utf8()..];
        Ok(next)
    }

    fn copy(&mut self, bytes: usize) {
        self.out.push_str(&self.rest[..bytes]);
        self.rest = &self.rest[bytes..];
    }

    fn copy_if(&mut self, prefix: &str) -> bool {
        self.rest.starts_with(prefix).then(|| self.copy(prefix.len())).is_some()
    }

    fn copy_through(&mut self, end: &str) -> Translated<()> {
        self.copy(self.rest.find(end).ok_or("missing closing delimiter")? + end.len());
        Ok(())
    }

    fn literal(&mut self, literal: char) {
        self.out.push_str(&regex::escape(literal.encode_utf8(&mut [0; 4])));
    }

    fn atom(&mut self) -> Translated<()> {
        if self.repetition()? {
            return Err("missing argument to repetition operator");
        }
        match self.next()? {
            '\\' if self.rest.starts_with('Q') => {
                let (quoted, rest) = self.rest[1..].split_once(r"\E").unwrap_or((&self.rest[1..], ""));
                self.out.push_str(&regex::escape(quoted));
                self.rest = rest;
            }
            '\\' if self.rest.starts_with(['b', 'B']) => {
                self.out.push_str(r"(?-u:\");
                self.copy(1);
                self.out.push(')');
            }
            '\\' => self.escape()?,
            '[' => self.class()?,
            '(' => self.group()?,
            ')' => {
                self.depth = self.depth.checked_sub(1).ok_or("unexpected )")?;
                self.out.push(')');
            }
            '.' if self.alphabet == Alphabet::Ascii => self.out.push_str("[[:ascii:]]"),
            '.' => self.out.push('.'),
            operator @ ('|' | '^' | '$') => self.out.push(operator),
            literal => self.literal(literal),
        }
        Ok(())
    }

    /// Copies a repetition operator if one follows. A brace that does not begin a count is a literal.
    fn repetition(&mut self) -> Translated<bool> {
        if !["*", "+", "?"].iter().any(|operator| self.copy_if(operator)) {
            let Some((counts, _)) = self.rest.strip_prefix('{').and_then(|rest| rest.split_once('}')) else {
                return Ok(false);
            };
            let (least, most) = counts.split_once(',').unwrap_or((counts, ""));
            let is_count = |text: &str| {
                text == "0" || (!text.starts_with('0') && text.bytes().all(|byte| byte.is_ascii_digit()))
            };
            if least.is_empty() || !is_count(least) || !is_count(most) {
                return Ok(false);
            }
            if [least, most]
                .iter()
                .any(|count| !count.is_empty() && count.parse().unwrap_or(u32::MAX) > MAX_REPEAT)
            {
                return Err("invalid repeat count");
            }
            self.copy(counts.len() + 2);
        }
        self.copy_if("?");
        Ok(true)
    }

    fn group(&mut self) -> Translated<()> {
        self.depth += 1;
        self.out.push('(');
        if let Some(named) = self.rest.strip_prefix("?P<").or_else(|| self.rest.strip_prefix("?<")) {
            let is_name = |name: &str| {
                !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
            };
            self.rest =
                named.split_once('>').filter(|(name, _)| is_name(name)).ok_or("invalid named capture")?.1;
        } else if self.copy_if("?") {
            let flag_count = self.rest.find(|flag| !"imsU-".contains(flag)).unwrap_or(0);
            self.ignores_case |= self.rest[..flag_count].contains('i');
            self.copy(flag_count);
            if !self.copy_if(":") && !self.rest.starts_with(')') {
                return Err("invalid or unsupported Perl syntax");
            }
        }
        Ok(())
    }

    fn escape(&mut self) -> Translated<()> {
        self.unicode_classes += usize::from(self.rest.starts_with(['p', 'P']));
        match self.next()? {
            class @ ('d' | 's' | 'w' | 'D' | 'S' | 'W') => {
                let name = match class.to_ascii_lowercase() {
                    'd' => "digit",
                    's' => "space",
                    _ => "word",
                };
                self.out.extend(["[[:", if class.is_uppercase() { "^" } else { "" }, name, ":]]"]);
            }
            kind @ ('p' | 'P') if self.rest.starts_with("{^") => {
                self.out.push_str(if kind == 'p' { r"\P{" } else { r"\p{" });
                self.rest = &self.rest[2..];
                self.copy_through("}")?;
            }
            kind @ ('p' | 'P' | 'x') if self.rest.starts_with('{') => {
                self.out.extend(['\\', kind]);
                self.copy_through("}")?;
            }
            '1'..='7' if !self.rest.starts_with(|next: char| next.is_digit(8)) => {
                return Err("backreferences are not supported");
            }
            kind if "pPxAzafnrtv01234567".contains(kind) => self.out.extend(['\\', kind]),
            other if other.is_alphanumeric() => return Err("invalid escape sequence"),
            literal => self.literal(literal),
        }
        Ok(())
    }

    /// RE2 has no nested classes and no set operations: `[`, `&` and `~` are literals, and so is a leading
    /// `]`.
    fn class(&mut self) -> Translated<()> {
        let start = self.out.len();
        self.out.push('[');
        self.copy_if("^");
        loop {
            if self.class_item()? && !self.rest.starts_with("-]") && self.copy_if("-") {
                self.class_item()?;
            }
            if self.copy_if("]") {
                let class = &self.out[start..];
                self.unicode_classes +=
                    usize::from(!class.is_ascii() || class.contains("[:^") || class.contains(r"\x{"));
                return Ok(());
            }
        }
    }

    /// Returns true for a single character, which may begin a range.
    fn class_item(&mut self) -> Translated<bool> {
        if let Some((name, _)) = self.rest.strip_prefix("[:").and_then(|rest| rest.split_once(":]")) {
            // The `regex` crate would read any other text as nested classes, which nothing here has counted.
            if !name.bytes().all(|byte| byte == b'^' || byte.is_ascii_lowercase()) {
                return Err("invalid character class name");
            }
            return self.copy_through(":]").map(|()| false);
        }
        let is_class = self
            .rest
            .strip_prefix('\\')
            .is_some_and(|rest| rest.starts_with(|kind| "dswDSWpP".contains(kind)));
        match self.next()? {
            '\\' => self.escape()?,
            literal => self.literal(literal),
        }
        Ok(!is_class)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Pattern;

    #[test]
    fn expressions_match_as_in_re2() {
        let names = ["a.b", "axb", "a-1", "a-22"];
        let cases: [(&str, &[&str]); 11] = [
            (r"\Qa.b\E", &["a.b"]),
            (r"\Qa.b", &["a.b"]),
            (r"\Qa-2\E+", &["a-22"]),
            (r"a-1{", &[]),
            (r"a-2{,2}", &[]),
            (r"a-[0-9&&[^2]]+", &[]),
            (r"a[\d-.]+", &["a-1", "a-22"]),
            (r"(?i)A[[:alpha:]]\x62", &["axb"]),
            (r"(?P<1>a)\.b|a-\d{2}?", &["a.b", "a-22"]),
            (r".{4,1000}", &["a-22"]),
            (r"\<a.b", &[]),
        ];
        for (pattern, expected) in cases {
            let mut compiled = Pattern::compile(pattern, Alphabet::Ascii).unwrap();
            assert_eq!(
                names.into_iter().filter(|name| compiled.matches(name).unwrap()).collect::<Vec<_>>(),
                expected,
                "{pattern}"
            );
        }
    }

    #[test]
    fn invalid_re2_syntax_is_refused() {
        for pattern in [
            ".*+",
            "a{2}{3}",
            "a{0,1001}",
            "(?x)a",
            "(?!a)",
            "(?<=a)",
            "a)|(b",
            r"(a)\1",
            r"\u0061",
            "[a",
            "[[:[a]:]]",
            "*",
            "\\",
        ] {
            assert!(Pattern::compile(pattern, Alphabet::Ascii).is_err(), "{pattern}");
        }
    }

    #[test]
    fn a_case_insensitive_expression_has_few_unicode_classes() {
        let accepts = |flags: &str, class: &str, count| {
            anchored(&format!("{flags}{}", class.repeat(count)), Alphabet::Ascii).is_ok()
        };
        for class in [r"\p{Any}", r"\PL", r"[\Sa]", "[[:^alpha:]a]", r"[ -\x{10ffff}]", "[ -\u{10ffff}]"] {
            assert!(accepts("(?i)", class, MAX_FOLDED_CLASSES), "{class}");
            assert!(!accepts("(?si)", class, MAX_FOLDED_CLASSES + 1), "{class}");
            assert!(accepts("(?s)", class, 100), "{class}");
        }
        assert!(accepts("(?i)", r"[^a-z\d]\S.é", 100));
    }
}
