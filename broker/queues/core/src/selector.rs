//! Decides from its headers whether a record is meant for a group.

use ottla_records::{RecordRef, delivery};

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
    /// The id of the group, if the topic lets a record name its only group.
    pub group: Option<String>,
    pub filter: Filter,
}

impl Selector {
    pub(super) const fn selects_all(&self) -> bool {
        self.group.is_none() && self.filter.is_empty()
    }

    pub(super) fn selects(&self, record: &RecordRef<'_>) -> bool {
        let is_for_other = self.group.as_ref().is_some_and(|own| {
            last_header(record, delivery::GROUP).is_some_and(|named| named != own.as_bytes())
        });
        !is_for_other && self.filter.0.iter().all(|condition| condition.holds(record))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::{BuilderOptions, RecordBatch, RecordBatchBuilder};

    fn selects(filter: &str, group: &str) -> bool {
        let mut builder = RecordBatchBuilder::new(BuilderOptions::default());
        builder.append(0, None, None, &[("type", Some(b"sms")), (delivery::GROUP, Some(b"g"))]).unwrap();
        let records = RecordBatch::new(&builder.build()).unwrap().records(1 << 10).unwrap();
        let selector = Selector { group: Some(group.to_owned()), filter: Filter::parse(filter).unwrap() };
        selector.selects(&records.refs().next().unwrap().unwrap())
    }

    #[test]
    fn a_record_must_meet_all_conditions_and_name_no_other_group() {
        for filter in ["", " type = email | sms ", "type=s*,region!=eu", "type=*", "region!=*"] {
            assert!(selects(filter, "g"), "{filter}");
            assert!(!selects(filter, "other"), "{filter}");
        }
        for filter in ["type=s", "type!=email|sms", "type=sms,region=*", "Type=sms"] {
            assert!(!selects(filter, "g"), "{filter}");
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
