//! Parses a search.
//!
//! ```text
//! any   = all { "OR" all }
//! all   = unary { [ "AND" ] unary }
//! unary = ( "NOT" | "-" | "!" ) unary | "(" any ")" | name operator operand | operand
//! ```
//!
//! People paste log lines and pieces of JSON, so a word that fits no other rule is a text to find.

use crate::decimal::Decimal;
use crate::pasted::{split_at_mark, split_json};
use crate::path::{self, field};
use crate::term::{Field, Relation, Term};
use crate::times::{self, is_time};
use crate::{Expression, Filter, hints};
use ottla_decode::json::unescaped;
use std::cmp::Ordering;
use std::collections::BTreeSet;

const MAX_BYTES: usize = 1_000;
const MAX_TERMS: usize = 8;
const MAX_DEPTH: usize = 8;
const OPERATOR_SIGNS: [char; 5] = ['=', '!', '<', '>', '~'];
/// Phones and word processors replace straight quotes.
const QUOTES: [(char, char); 4] = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];
const OR: [&str; 2] = ["OR", "||"];
const AND: [&str; 2] = ["AND", "&&"];

pub type Parsed<T> = Result<T, String>;

pub fn parse(text: &str) -> Parsed<Filter> {
    if text.len() > MAX_BYTES {
        return Err(too_long());
    }
    if text.trim().is_empty() {
        return Ok(Filter::default());
    }
    let mut parser =
        Parser { rest: text, terms: 0, open_groups: 0, last_value: None, hints: BTreeSet::new() };
    let expression = parser.any(0)?;
    if !parser.rest.is_empty() {
        return Err(refusal("A closing parenthesis has no opening one"));
    }
    Ok(Filter { expression: Some(expression), hints: parser.hints })
}

fn too_long() -> String {
    format!(
        "A search may have {MAX_TERMS} terms and {MAX_BYTES} bytes. Put a phrase in single or double quotes."
    )
}

pub fn refusal(reason: &str) -> String {
    format!("{reason}. To search for such a text, put it in quotes.")
}

#[derive(Clone)]
struct Parser<'a> {
    rest: &'a str,
    terms: usize,
    open_groups: usize,
    last_value: Option<ValueEnd>,
    hints: BTreeSet<String>,
}

/// The end of a field's operand without quotes, which the user may have meant to continue.
#[derive(Clone, Copy)]
struct ValueEnd {
    /// The length of the search from the next word on.
    rest_bytes: usize,
    is_time: bool,
}

enum Operand {
    Word(String),
    Quoted(String),
    Regex(String),
}

impl Parser<'_> {
    fn any(&mut self, depth: usize) -> Parsed<Expression> {
        let mut parts = vec![self.all(depth)?];
        while self.take_keyword(&OR) {
            parts.push(self.all(depth)?);
        }
        Ok(joined(parts, Expression::Any))
    }

    fn all(&mut self, depth: usize) -> Parsed<Expression> {
        let mut parts = vec![self.unary(depth)?];
        while self.take_keyword(&AND) || self.has_term() {
            parts.push(self.unary(depth)?);
        }
        Ok(joined(parts, Expression::All))
    }

    fn unary(&mut self, depth: usize) -> Parsed<Expression> {
        if depth > MAX_DEPTH {
            return Err(format!("A search may have {MAX_DEPTH} levels of parentheses and negations."));
        }
        if !self.has_term() {
            return Err(refusal("A term is missing beside AND, OR, NOT or a parenthesis"));
        }
        if self.take_keyword(&["NOT", "!"]) || self.take_negation_sign() {
            let negated = self.rest.split_whitespace().next().unwrap_or_default();
            self.hint(hints::of_negated(negated));
            return Ok(Expression::Not(self.unary(depth + 1)?.into()));
        }
        let Some(inside) = self.rest.strip_prefix('(') else { return self.term() };
        self.rest = inside;
        self.open_groups += 1;
        let group = self.any(depth + 1)?;
        self.rest = self.rest.strip_prefix(')').ok_or_else(|| refusal("A parenthesis is not closed"))?;
        self.open_groups -= 1;
        Ok(group)
    }

    fn hint(&mut self, advice: Option<impl Into<String>>) {
        self.hints.extend(advice.map(Into::into));
    }

    /// Skips blanks.
    fn has_term(&mut self) -> bool {
        self.rest = self.rest.trim_start();
        let is_at_keyword = [OR, AND].iter().any(|spellings| after_keyword(self.rest, spellings).is_some());
        !(self.rest.is_empty() || self.rest.starts_with(')') || is_at_keyword)
    }

    fn take_keyword(&mut self, spellings: &[&str]) -> bool {
        let Some(after) = after_keyword(self.rest.trim_start(), spellings) else { return false };
        self.rest = after;
        true
    }

    /// `-5` and `--force` are texts.
    fn take_negation_sign(&mut self) -> bool {
        let begins_term =
            |next: char| next.is_alphabetic() || "(/".contains(next) || closing_quote(next).is_some();
        let Some(after) = self.rest.strip_prefix(['-', '!']).filter(|after| after.starts_with(begins_term))
        else {
            return false;
        };
        self.rest = after;
        true
    }

    fn term(&mut self) -> Parsed<Expression> {
        self.terms += 1;
        if self.terms > MAX_TERMS {
            return Err(too_long());
        }
        if split_json(self.rest).is_some() {
            return self.condition(Field::Any, Relation::Contains);
        }
        let start = self.rest;
        let (name, after_name) =
            path::split_name(start, |next| next == ':' || next.is_whitespace() || is_sign(next));
        let is_attached = after_name.starts_with(|next| next == ':' || is_sign(next));
        let (signs, _) = split_before(after_name.trim_start(), |next| !is_sign(next));
        if !is_attached && relation_of(signs).is_none() {
            return self.text();
        }
        // JSONPath and jq begin a path with `$.` and `.`.
        let name = name.strip_prefix("$.").or(name.strip_prefix('.')).unwrap_or(name);
        if let Some(field) = field(name)? {
            self.rest = after_name.trim_start();
            return self.comparison(field);
        }
        // `id=7` can be a piece of a log line, or a field of the value. The search finds both.
        let mut attempt = Self { rest: after_name.trim_start(), ..self.clone() };
        let Some(as_field) = attempt.unqualified_comparison(name) else { return self.text() };
        *self = attempt;
        let written = start.strip_suffix(self.rest).unwrap_or(start);
        let as_text = Term::new(Field::Any, Relation::Contains, written.to_owned())?;
        Ok(Expression::Any(vec![as_field, Expression::Term(as_text.into())]))
    }

    fn unqualified_comparison(&mut self, name: &str) -> Option<Expression> {
        let field = path::unqualified(name)?;
        // `https://host` and Base64 with its padding are texts.
        let operand = self.rest.trim_start_matches(|next| next == ':' || is_sign(next));
        if self.rest.starts_with(":/") || operand.trim().is_empty() {
            return None;
        }
        self.hint(hints::of_name(name));
        self.comparison(field).ok()
    }

    /// `status: NEW` has an operand, but in `status: key=7` the first term asks whether the field exists.
    fn skip_blanks_before_operand(&mut self) {
        let mut ahead = self.clone();
        if !ahead.has_term() || ahead.take_keyword(&["NOT"]) || ahead.take_negation_sign() {
            return;
        }
        let (word, _) = ahead.split_word();
        let is_comparison =
            word.starts_with(char::is_alphabetic) && word.contains(|next| next == ':' || is_sign(next));
        if !is_comparison && !word.starts_with('(') {
            self.rest = ahead.rest;
        }
    }

    /// Parses an operator and its operand.
    fn comparison(&mut self, field: Field) -> Parsed<Expression> {
        if let Some(after) = self.rest.strip_prefix(':') {
            self.rest = after;
            // Lucene writes `total:>200`, but `value:<order` is a piece of XML.
            let is_range = after.strip_prefix(['<', '>']).is_some_and(|limit| {
                limit.starts_with(|first: char| first.is_ascii_digit() || "=-".contains(first))
            });
            if !is_range {
                self.skip_blanks_before_operand();
                return self.condition(field, Relation::Contains);
            }
        }
        let (signs, after) = split_before(self.rest, |next| !is_sign(next));
        let relation = relation_of(signs)
            .ok_or_else(|| refusal(&format!("{signs} is not one of the operators : = != < <= > >=")))?;
        self.rest = after;
        if !self.has_term() {
            return Err(format!("A value is missing after {signs}. Write \"\" for an empty one."));
        }
        let condition = self.condition(field, relation)?;
        let is_negated = signs.starts_with('!') || signs == "<>";
        Ok(if is_negated { Expression::Not(condition.into()) } else { condition })
    }

    fn text(&mut self) -> Parsed<Expression> {
        let (word, _) = self.split_word();
        if word.chars().all(is_sign) || word == "|" {
            return Err(refusal(&format!(
                "{word} is not understood here; a comparison looks like value.total>=200"
            )));
        }
        if matches!(self.clone().operand(true)?, Operand::Word(_)) {
            self.check_word_after_value(word)?;
            let is_field = word.contains('.') && matches!(field(word), Ok(Some(_)));
            self.hint(hints::of_text(word).or(is_field.then(|| hints::OPERATORS.to_owned())));
        }
        self.condition(Field::Any, Relation::Contains)
    }

    fn check_word_after_value(&mut self, word: &str) -> Parsed<()> {
        let Some(value) = self.last_value.filter(|value| value.rest_bytes == self.rest.len()) else {
            return Ok(());
        };
        if value.is_time && times::may_continue(word) {
            return Err(format!(
                "{word} is not understood as a part of the time before it. Write a time such as \
                 2026-11-22 20:15 +0100, or put AND between two terms."
            ));
        }
        self.hint(Some(hints::of_word_after_value(word)));
        Ok(())
    }

    fn condition(&mut self, field: Field, relation: Relation) -> Parsed<Expression> {
        let is_order = matches!(relation, Relation::Compares { .. });
        if let Some((piece, after)) = split_json(self.rest).filter(|_| !is_order) {
            self.rest = after;
            let relation = Relation::HasJson { is_whole: relation == Relation::Equals };
            return Ok(Expression::Term(Term::new(field, relation, piece)?.into()));
        }
        let term = match self.operand(relation == Relation::Contains)? {
            Operand::Regex(source) => Term::new(field, Relation::MatchesRegex, source),
            Operand::Quoted(text) if is_order && times::is_time_in_quotes(&text) => {
                Term::new(field, relation, text).map(Term::with_relative_time)
            }
            Operand::Quoted(text) => Term::new(field, relation, text),
            Operand::Word(word) if is_order => {
                let limit = self.complete_value(word, true);
                check_limit(&limit)?;
                self.hint(hints::of_limit(&limit));
                Term::new(field, relation, limit).map(Term::with_relative_time)
            }
            Operand::Word(word) => {
                self.hint(hints::of_operand(&word));
                let text = if matches!(field, Field::Any) { word } else { self.complete_value(word, false) };
                Term::new(field, relation, text)
            }
        };
        Ok(Expression::Term(term?.into()))
    }

    /// Takes as many further words as form a time with the first one.
    fn complete_value(&mut self, mut value: String, is_limit: bool) -> String {
        let mut ahead = self.clone();
        let mut longer = value.clone();
        for _ in 1..times::MAX_WORDS {
            if !ahead.has_term() {
                break;
            }
            let (word, after) = ahead.split_word();
            ahead.rest = after;
            longer = format!("{longer} {word}");
            if is_time(&longer) {
                value.clone_from(&longer);
                self.rest = after;
            }
        }
        // JavaScript writes the name of a zone in parentheses.
        let rest_bytes = self.rest.trim_start().trim_start_matches('(').len();
        let may_be_time = is_limit || value.starts_with(|first: char| first.is_ascii_digit());
        self.last_value = Some(ValueEnd { rest_bytes, is_time: may_be_time && is_time(&value) });
        value
    }

    fn operand(&mut self, may_be_regex: bool) -> Parsed<Operand> {
        let mut letters = self.rest.chars();
        let first = letters.next();
        let is_regex = may_be_regex && first == Some('/');
        if let Some(mark) = first.and_then(closing_quote).or(is_regex.then_some('/')) {
            match split_at_mark(letters.as_str(), mark) {
                Some((inner, after))
                    if after.chars().next().is_none_or(|next| next.is_whitespace() || next == ')') =>
                {
                    self.rest = after;
                    return Ok(if is_regex {
                        Operand::Regex(inner.to_owned())
                    } else {
                        Operand::Quoted(resolved(inner))
                    });
                }
                None if !is_regex => return Err("A quote is not closed.".to_owned()),
                // `"id":7` and `/var/log` are words.
                _ => {}
            }
        }
        let (word, after) = self.split_word();
        self.rest = after;
        Ok(Operand::Word(word.to_owned()))
    }
}

impl<'a> Parser<'a> {
    /// A word ends at a blank, or where its group ends. Its own parentheses, as in `run()`, are part of it.
    fn split_word(&self) -> (&'a str, &'a str) {
        let mut own_depth = 0;
        split_before(self.rest, |next| {
            own_depth += i32::from(next == '(') - i32::from(next == ')');
            next.is_whitespace() || own_depth < 0 && self.open_groups > 0
        })
    }
}

/// A mistyped number or time is not compared as text.
fn check_limit(limit: &str) -> Parsed<()> {
    let is_text = limit.starts_with(char::is_alphabetic) && !times::is_meant_as_distance(limit);
    if is_text || Decimal::parse(limit.as_bytes()).is_some() || is_time(limit) {
        return Ok(());
    }
    Err(format!(
        "{limit} is neither a number nor a time such as 2026-11-22 20:15 or now-48h. To compare it as text, put \
         it in quotes."
    ))
}

/// The text between two quotes, without its escapes.
pub fn resolved(inner: &str) -> String {
    String::from_utf8_lossy(&unescaped(inner.as_bytes())).into_owned()
}

fn joined(parts: Vec<Expression>, join: fn(Vec<Expression>) -> Expression) -> Expression {
    <[Expression; 1]>::try_from(parts).map_or_else(join, |[only]| only)
}

fn after_keyword<'a>(text: &'a str, spellings: &[&str]) -> Option<&'a str> {
    let (word, after) = split_before(text, |next| next.is_whitespace() || "()".contains(next));
    spellings.contains(&word).then_some(after)
}

pub fn split_before(text: &str, is_end: impl FnMut(char) -> bool) -> (&str, &str) {
    text.find(is_end).and_then(|at| text.split_at_checked(at)).unwrap_or((text, ""))
}

pub fn closing_quote(opening: char) -> Option<char> {
    QUOTES.iter().find(|pair| pair.0 == opening).map(|pair| pair.1)
}

fn is_sign(letter: char) -> bool {
    OPERATOR_SIGNS.contains(&letter)
}

/// The caller applies a negation.
fn relation_of(signs: &str) -> Option<Relation> {
    let or_equal = signs.ends_with('=');
    match signs {
        "=" | "==" | "===" | "!=" | "!==" | "<>" => Some(Relation::Equals),
        "<" | "<=" => Some(Relation::Compares { order: Ordering::Less, or_equal }),
        ">" | ">=" => Some(Relation::Compares { order: Ordering::Greater, or_equal }),
        _ => None,
    }
}
