//! Parses a search.
//!
//! ```text
//! any   = all { "OR" all }
//! all   = unary { [ "AND" ] unary }
//! unary = ( "NOT" | "-" | "!" ) unary | "(" any ")" | name operator operand | operand
//! ```
//!
//! People paste log lines and pieces of JSON, so a word that fits no other rule is a text to find.

use super::decimal::Decimal;
use super::pasted::{split_at_mark, split_json};
use super::term::{Field, Relation, Term, is_date};
use super::{Expression, Filter, hints};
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

type Parsed<T> = Result<T, String>;

pub fn parse(text: &str) -> Parsed<Filter> {
    if text.len() > MAX_BYTES {
        return Err(too_long());
    }
    if text.trim().is_empty() {
        return Ok(Filter::default());
    }
    let mut parser = Parser { rest: text, terms: 0, open_groups: 0, hints: BTreeSet::new() };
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

fn refusal(reason: &str) -> String {
    format!("{reason}. To search for such a text, put it in quotes.")
}

#[derive(Clone)]
struct Parser<'a> {
    rest: &'a str,
    terms: usize,
    open_groups: usize,
    hints: BTreeSet<String>,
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
            split_before(start, |next| next == ':' || next.is_whitespace() || is_sign(next));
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
        let is_path = name.starts_with(|first: char| first.is_alphabetic() || "_@$.".contains(first))
            && name.chars().all(|letter| letter.is_alphanumeric() || "_@$-.[]*".contains(letter));
        // `https://host` and Base64 with its padding are texts.
        let operand = self.rest.trim_start_matches(|next| next == ':' || is_sign(next));
        if !is_path || self.rest.starts_with(":/") || operand.trim().is_empty() {
            return None;
        }
        self.hint(hints::of_name(name));
        self.comparison(Field::Value(path(&format!(".{name}")).ok()?)).ok()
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
            let is_field = word.contains('.') && matches!(field(word), Ok(Some(_)));
            self.hint(hints::of_text(word).or(is_field.then(|| hints::OPERATORS.to_owned())));
        }
        self.condition(Field::Any, Relation::Contains)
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
            Operand::Quoted(text) => Term::new(field, relation, text),
            Operand::Word(word) if is_order => Term::new(field, relation, self.limit(word)?),
            Operand::Word(word) => {
                self.hint(hints::of_operand(&word));
                Term::new(field, relation, word)
            }
        };
        Ok(Expression::Term(term?.into()))
    }

    /// Completes a date with the time of day after it. A mistyped number is not compared as text.
    fn limit(&mut self, mut word: String) -> Parsed<String> {
        loop {
            let (next, after) = Self { rest: self.rest.trim_start(), ..self.clone() }.split_word();
            let longer = format!("{word} {next}");
            if !(next.contains(':') || next == "UTC") || !is_date(&longer) {
                break;
            }
            word = longer;
            self.rest = after;
        }
        let is_understood = Decimal::parse(word.as_bytes()).is_some() || is_date(&word);
        if is_understood || word.starts_with(char::is_alphabetic) {
            return Ok(word);
        }
        Err(format!("{word} is neither a number nor a date. To compare it as text, put it in quotes."))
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
                    let resolved = || String::from_utf8_lossy(&unescaped(inner.as_bytes())).into_owned();
                    return Ok(if is_regex {
                        Operand::Regex(inner.to_owned())
                    } else {
                        Operand::Quoted(resolved())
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

fn joined(parts: Vec<Expression>, join: fn(Vec<Expression>) -> Expression) -> Expression {
    <[Expression; 1]>::try_from(parts).map_or_else(join, |[only]| only)
}

fn after_keyword<'a>(text: &'a str, spellings: &[&str]) -> Option<&'a str> {
    let (word, after) = split_before(text, |next| next.is_whitespace() || "()".contains(next));
    spellings.contains(&word).then_some(after)
}

fn split_before(text: &str, is_end: impl FnMut(char) -> bool) -> (&str, &str) {
    text.find(is_end).and_then(|at| text.split_at_checked(at)).unwrap_or((text, ""))
}

fn closing_quote(opening: char) -> Option<char> {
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

/// Returns `None` if the name does not begin with a part of a record.
fn field(name: &str) -> Parsed<Option<Field>> {
    let (part, steps) = split_before(name, |next| ".[".contains(next));
    Ok(match part.to_ascii_lowercase().as_str() {
        "key" => Some(Field::Key(path(steps)?)),
        "value" => Some(Field::Value(path(steps)?)),
        "header" | "headers" => steps.strip_prefix('.').map(|name| Field::Header(name.to_owned())),
        _ => None,
    })
}

/// Parses steps such as `.items.0.sku`, `.items[0].sku` and `.items[*].sku`.
fn path(steps: &str) -> Parsed<Vec<String>> {
    let dotted = steps.replace("[*]", "").replace("[]", "").replace('[', ".").replace(']', "");
    let names: Vec<_> =
        dotted.split('.').skip(1).map(|name| name.trim_matches(['"', '\'']).to_owned()).collect();
    if names.iter().any(|name| name.is_empty() || name == "*") || steps.contains("[-") {
        return Err(refusal(&format!("Each step of the path {steps} needs a name, or an index from 0 up")));
    }
    Ok(names)
}
