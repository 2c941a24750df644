//! The language of a search (see `docs/develop/records.md`). It executes nothing, and matches in linear time.

mod decimal;
mod hints;
mod pasted;
mod syntax;
mod term;
#[cfg(test)]
mod tests;

use ottla_decode::Decoder;
use ottla_records::RecordRef;
use std::collections::BTreeSet;
use std::fmt;
use term::Term;

#[derive(Debug, Default)]
pub struct Filter {
    /// `None` matches every record.
    expression: Option<Expression>,
    /// Advice on words that the user has probably meant in another way.
    hints: BTreeSet<String>,
}

/// The parser limits the depth, and so the recursion of the methods.
#[derive(Debug)]
enum Expression {
    Term(Box<Term>),
    Not(Box<Expression>),
    All(Vec<Expression>),
    Any(Vec<Expression>),
}

impl Filter {
    pub fn parse(text: &str) -> Result<Self, String> {
        syntax::parse(text)
    }

    pub fn is_empty(&self) -> bool {
        self.expression.is_none()
    }

    pub fn matches(&self, record: &RecordRef<'_>, decoder: &Decoder) -> bool {
        self.expression.as_ref().is_none_or(|expression| expression.matches(record, decoder))
    }

    /// Sentences that say how the search was understood.
    pub fn reading(&self) -> impl Iterator<Item = String> {
        let meaning = self.expression.iter().map(|expression| format!("Read as: {expression}."));
        meaning.chain(self.hints.iter().cloned())
    }
}

/// Writes any text as the operand of a term.
pub fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

impl Expression {
    fn matches(&self, record: &RecordRef<'_>, decoder: &Decoder) -> bool {
        match self {
            Self::Term(term) => term.matches(record, decoder),
            Self::Not(inner) => !inner.matches(record, decoder),
            Self::All(parts) => parts.iter().all(|part| part.matches(record, decoder)),
            Self::Any(parts) => parts.iter().any(|part| part.matches(record, decoder)),
        }
    }
}

impl fmt::Display for Expression {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (parts, conjunction) = match self {
            Self::Term(term) => return term.fmt(out),
            Self::Not(inner) => return write!(out, "NOT ({inner})"),
            Self::All(parts) => (parts, " AND "),
            Self::Any(parts) => (parts, " OR "),
        };
        let texts = parts.iter().map(|part| match part {
            Self::All(_) | Self::Any(_) => format!("({part})"),
            Self::Term(_) | Self::Not(_) => part.to_string(),
        });
        out.write_str(&Vec::from_iter(texts).join(conjunction))
    }
}
