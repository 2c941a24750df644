//! Maps the subject of a client certificate to a user name (`ssl.principal.mapping.rules`, KIP-371).

use super::{TlsError, java_pattern};
use regex::Regex;

const KEY: &str = "ssl.principal.mapping.rules";
/// The Kelvin sign and the long s. Unlike in Java, they match `k` and `s` in a pattern that ignores case.
const ASCII_WITHOUT_CASE: [char; 2] = ['\u{212a}', '\u{17f}'];

/// A list of rules, of which the first that matches the whole subject applies.
#[derive(Debug, Clone)]
pub struct PrincipalMapper(Vec<Rule>);

#[derive(Debug, Clone)]
enum Rule {
    Default,
    Replace { whole: Regex, pattern: Regex, replacement: String, change_case: fn(&str) -> String },
}

impl PrincipalMapper {
    /// Parses a comma-separated list of `DEFAULT` and `RULE:pattern/replacement/[LU]`.
    pub fn parse(text: &str) -> Result<Self, TlsError> {
        let mut rules = Vec::new();
        let mut rest = text.trim_start_matches(is_separator);
        while !rest.is_empty() {
            let (rule, after) = parse_rule(rest).map_err(|reason| TlsError::new(KEY, reason))?;
            rules.push(rule);
            rest = after.trim_start_matches(is_separator);
        }
        Ok(Self(rules))
    }

    /// The user name for an RFC 2253 `subject`. `None` if no rule matches, or if the name could be another's.
    #[must_use]
    pub fn user_name(&self, subject: &str) -> Option<String> {
        let matches = |rule: &&Rule| !matches!(rule, Rule::Replace { whole, .. } if !whole.is_match(subject));
        let name = match self.0.iter().find(matches)? {
            Rule::Default => subject.to_owned(),
            Rule::Replace { pattern, replacement, change_case, .. } => {
                let name = pattern.replace_all(subject, replacement);
                let becomes_ascii = |it: char| !it.is_ascii() && change_case(&it.to_string()).is_ascii();
                if name.contains(becomes_ascii) || subject.contains(ASCII_WITHOUT_CASE) {
                    return None;
                }
                change_case(&name)
            }
        };
        Some(name).filter(|name| !name.is_empty())
    }
}

fn is_separator(character: char) -> bool {
    character == ',' || character.is_whitespace()
}

/// Parses the first rule of `text`, and returns the text after it.
fn parse_rule(text: &str) -> Result<(Rule, &str), String> {
    let (first, rest) = text.split_once(',').unwrap_or((text, ""));
    if first.trim_end() == "DEFAULT" {
        return Ok((Rule::Default, rest));
    }
    let malformed = || format!("{text:?} is neither DEFAULT nor of the form RULE:pattern/replacement/[LU]");
    let (pattern, rest) = text.strip_prefix("RULE:").and_then(split_at_slash).ok_or_else(malformed)?;
    let (replacement, rest) = split_at_slash(rest).ok_or_else(malformed)?;
    let (flags, rest) = rest.split_once(',').unwrap_or((rest, ""));
    let change_case = match flags.chars().next() {
        Some('L') => str::to_lowercase,
        Some('U') => str::to_uppercase,
        _ => str::to_owned,
    };
    let compile = |expression: &str| {
        Regex::new(expression).map_err(|error| {
            let error = error.to_string();
            let cause = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
            format!("the pattern {pattern:?} is not supported: {cause}")
        })
    };
    let translated = java_pattern::translate(pattern);
    let (pattern, whole) = (compile(&translated)?, compile(&format!(r"\A(?:{translated})\z"))?);
    let replacement = translate_replacement(replacement, pattern.captures_len() - 1);
    Ok((Rule::Replace { whole, pattern, replacement, change_case }, rest))
}

/// Splits at the first slash that no backslash escapes.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut characters = text.char_indices();
    loop {
        match characters.next()? {
            (position, '/') => return Some((&text[..position], &text[position + 1..])),
            (_, '\\') => _ = characters.next(),
            _ => {}
        }
    }
}

/// Converts Java's replacement syntax. As in Kafka, a reference to a group that does not exist is literal.
fn translate_replacement(java: &str, groups: usize) -> String {
    let mut translated = String::new();
    let mut rest = java;
    while let Some(character) = rest.chars().next() {
        rest = &rest[character.len_utf8()..];
        match character {
            '\\' => {
                let (escaped, after) = rest.split_at(rest.chars().next().map_or(0, char::len_utf8));
                translated += &escaped.replace('$', "$$");
                rest = after;
            }
            '$' if !rest.starts_with('{') => {
                let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
                let is_group = |length: &usize| rest[..*length].parse().is_ok_and(|n: usize| n <= groups);
                let (group, after) = rest.split_at((1..=digits).rfind(is_group).unwrap_or(0));
                translated += &if group.is_empty() { "$$".to_owned() } else { format!("${{{group}}}") };
                rest = after;
            }
            _ => translated.push(character),
        }
    }
    translated
}
