//! Evaluates the regular expressions of a Mirror, and writes them as settings.

use crate::mirror::Selection;
use ottla_types::mirror::pattern::anchored;
use regex::Regex;

/// The expression that matches whole names, or `None` if the pattern is invalid.
pub(super) fn compile(pattern: &str) -> Option<Regex> {
    // Unbalanced parentheses could escape the anchors.
    Regex::new(pattern).and_then(|_| Regex::new(&anchored(pattern))).ok()
}

/// A compiled [`Selection`]. An invalid pattern errs towards selecting a name.
#[derive(Debug, Default)]
pub(super) struct Selector {
    include: Vec<Option<Regex>>,
    exclude: Vec<Regex>,
}

impl Selector {
    pub(super) fn new(selection: &Selection) -> Self {
        Self {
            include: selection.include.iter().map(|pattern| compile(pattern)).collect(),
            exclude: selection.exclude.iter().filter_map(|pattern| compile(pattern)).collect(),
        }
    }

    pub(super) fn selects(&self, name: &str) -> bool {
        self.include.iter().any(|pattern| pattern.as_ref().is_none_or(|it| it.is_match(name)))
            && !self.exclude.iter().any(|pattern| pattern.is_match(name))
    }
}

/// Joins patterns with commas. A literal comma, as in `User:CN=app,O=shop`, is escaped.
pub(super) fn join(patterns: &[String]) -> String {
    let escape = |pattern: &String| {
        let (mut escaped, mut is_escaped, mut is_repetition) = (String::new(), false, false);
        for letter in pattern.chars() {
            match letter {
                _ if std::mem::take(&mut is_escaped) => {}
                '\\' => is_escaped = true,
                '{' | '}' => is_repetition = letter == '{',
                ',' if !is_repetition => escaped.push('\\'),
                _ => {}
            }
            escaped.push(letter);
        }
        escaped
    };
    patterns.iter().map(escape).collect::<Vec<_>>().join(",")
}
