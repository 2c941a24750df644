//! Decides from its headers whether a record is meant for a group.

use ottla_records::{RecordRef, delivery};
use std::collections::BTreeSet;

const MAX_FILTER_BYTES: usize = 1 << 10;

/// The value of `ottla.share.filter`, such as `type=email|sms,region!=eu-*`. All of its conditions must hold.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Filter(Vec<Condition>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Condition {
    header: String,
    is_negated: bool,
    /// A value that ends in `*` is a prefix.
    values: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    #[error("it is longer than {MAX_FILTER_BYTES} bytes")]
    TooLong,
    #[error(
        "{0:?} is not a condition such as type=email, type=email|sms, type!=email or type=e*, without quotes"
    )]
    Malformed(String),
}

impl Filter {
    pub fn parse(text: &str) -> Result<Self, FilterError> {
        if text.len() > MAX_FILTER_BYTES {
            return Err(FilterError::TooLong);
        }
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        let parse =
            |part: &str| Condition::parse(part).ok_or_else(|| FilterError::Malformed(part.to_owned()));
        text.split(',').map(parse).collect::<Result<_, _>>().map(Self)
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn matches(&self, record: &RecordRef<'_>) -> bool {
        self.0.iter().all(|condition| condition.holds(record))
    }
}

impl Condition {
    /// Refuses the syntax of SQL and of programs, because a filter that matches nothing would skip every job.
    fn parse(text: &str) -> Option<Self> {
        let (left, right) = text.split_once('=')?;
        let header = left.strip_suffix('!').unwrap_or(left).trim();
        let values: Vec<String> = right.split('|').map(|value| value.trim().to_owned()).collect();
        let is_plain = |word: &str| !word.contains(['=', '<', '>', '\'', '"', '*', '~']);
        let is_value =
            |value: &String| !value.is_empty() && is_plain(value.strip_suffix('*').unwrap_or(value));
        let is_name = !header.is_empty() && is_plain(header) && !header.contains(['!', '|']);
        let is_valid = is_name && values.iter().all(is_value);
        is_valid.then(|| Self { header: header.to_owned(), is_negated: left.ends_with('!'), values })
    }

    fn holds(&self, record: &RecordRef<'_>) -> bool {
        let is_match = last_header(record, &self.header).is_some_and(|found| {
            self.values.iter().any(|value| match value.strip_suffix('*') {
                Some(prefix) => found.starts_with(prefix.as_bytes()),
                None => found == value.as_bytes(),
            })
        });
        is_match != self.is_negated
    }
}

/// A header whose value is null counts as absent.
fn last_header<'a>(record: &RecordRef<'a>, name: &str) -> Option<&'a [u8]> {
    let (_, value) = record.headers().filter(|(key, _)| *key == name.as_bytes()).last()?;
    value
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Selector {
    /// The other declared queues of a topic that lets a record name its only one. Any other name hides nothing, since a
    /// worker may have passed the header on from another topic.
    pub other_queues: BTreeSet<Vec<u8>>,
    pub filter: Filter,
}

impl Selector {
    pub(super) fn selects_all(&self) -> bool {
        self.other_queues.is_empty() && self.filter.is_empty()
    }

    #[must_use]
    pub fn selects(&self, record: &RecordRef<'_>) -> bool {
        let is_for_other = !self.other_queues.is_empty()
            && last_header(record, delivery::GROUP).is_some_and(|named| self.other_queues.contains(named));
        !is_for_other && self.filter.matches(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};

    fn selects(filter: &str, other_queue: &str) -> bool {
        let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
        builder.append(0, None, None, &[("type", Some(b"sms")), (delivery::GROUP, Some(b"g"))]).unwrap();
        let records = RecordBatch::new(&builder.build()).unwrap().records(1 << 10).unwrap();
        let selector =
            Selector { other_queues: [other_queue.into()].into(), filter: Filter::parse(filter).unwrap() };
        selector.selects(&records.refs().next().unwrap().unwrap())
    }

    #[test]
    fn a_record_must_meet_all_conditions_and_name_no_other_queue_of_its_topic() {
        for filter in ["", " type = email | sms ", "type=s*,region!=eu", "type=*", "region!=*"] {
            assert!(selects(filter, "unnamed"), "{filter}");
            assert!(!selects(filter, "g"), "{filter}");
        }
        for filter in ["type=s", "type!=email|sms", "type=sms,region=*", "Type=sms"] {
            assert!(!selects(filter, "unnamed"), "{filter}");
        }
    }

    #[test]
    fn the_syntax_of_other_selectors_is_refused() {
        for filter in
            ["a", "a==b", "a='b'", "a=b AND c=d", "a>=1", "a=", "=b", "a=b,", "a=*b", "a=~b", "a=b||c"]
        {
            assert!(Filter::parse(filter).is_err(), "{filter}");
        }
    }
}
