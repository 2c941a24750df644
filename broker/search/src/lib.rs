//! The search for records that the console and `ottla consume` share (see `docs/develop/records.md`).
//!
//! The crate does no I/O. A search executes nothing, and matches in linear time.

// The console runs this in a broker, which a panic would abort.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::string_slice, clippy::expect_used, clippy::panic)
)]

mod decimal;
mod hints;
pub mod json;
mod pasted;
mod path;
mod period;
mod record;
mod syntax;
mod term;
#[cfg(test)]
mod tests;
mod times;
mod verdict;

pub use period::Period;
pub use record::Record;
pub use term::is_shown_as_hex;
pub use verdict::{Undecoded, Unsearched, Verdict};

use ottla_decode::Decoder;
use std::collections::BTreeSet;
use std::fmt;
use term::Term;

#[derive(Debug, Clone, Default)]
pub struct Filter {
    /// `None` matches every record.
    expression: Option<Expression>,
    /// Advice on words that the user has probably meant in another way.
    hints: BTreeSet<String>,
}

/// The parser limits the depth, and so the recursion of the methods.
#[derive(Debug, Clone)]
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

    /// The decoder must have been given the schemas of the record.
    pub fn matches(&self, record: &impl Record, decoder: &Decoder) -> Verdict {
        self.expression.as_ref().map_or(Ok(true), |expression| expression.matches(record, decoder))
    }

    /// Sentences that say how the search was understood.
    pub fn reading(&self) -> impl Iterator<Item = String> {
        let meaning = self.expression.iter().map(|expression| format!("Read as: {expression}."));
        meaning.chain(self.hints.iter().cloned())
    }
}

/// Writes any text as the operand of a term.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

impl Expression {
    fn matches(&self, record: &impl Record, decoder: &Decoder) -> Verdict {
        match self {
            Self::Term(term) => term.matches(record, decoder),
            Self::Not(inner) => Ok(!inner.matches(record, decoder)?),
            Self::All(parts) => {
                verdict::combine(false, parts.iter().map(|part| part.matches(record, decoder)))
            }
            Self::Any(parts) => {
                verdict::combine(true, parts.iter().map(|part| part.matches(record, decoder)))
            }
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
