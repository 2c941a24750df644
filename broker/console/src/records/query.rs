//! The parameters of a search, and the records that they select.

use super::reader::{Bounds, Reader};
use super::scan::Seen;
use crate::error::{Error, Result};
use crate::params::Params;
use crate::view::format::count;
use ottla_admin::time;
use ottla_client::{Isolation, OffsetSpec};
use ottla_decode::Formats;
use ottla_search::{Filter, Period, Unsearched};
use std::collections::BTreeMap;
use std::ops::Range;

const DEFAULT_LIMIT: usize = 50;
const MAX_LIMIT: usize = 500;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    Newest,
    Oldest,
    Offset(i64),
    Time(i64),
    Live,
}

#[derive(Debug)]
pub struct Query {
    pub start: Start,
    pub partition: Option<i32>,
    pub filter: Filter,
    pub period: Option<Period>,
    pub formats: Formats,
    pub limit: usize,
    /// Includes aborted records, open transactions and markers.
    pub shows_uncommitted: bool,
    /// The positions at which the previous page ended.
    pub cursor: BTreeMap<i32, i64>,
    pub params: Params,
}

fn time_or_age(params: &Params, name: &str) -> std::result::Result<Option<i64>, String> {
    params.has(name).then(|| time::parse_time_or_age(params.text(name))).transpose()
}

impl Query {
    pub fn parse(params: Params) -> Result<Self> {
        let start = match params.text("from") {
            "" | "newest" => Start::Newest,
            "oldest" => Start::Oldest,
            "offset" => Start::Offset(
                Some(params.required("offset")?)
                    .filter(|it| *it >= 0)
                    .ok_or_else(|| params.invalid("offset"))?,
            ),
            "time" => Start::Time(params.time_ms("time")?),
            "live" => Start::Live,
            _ => return Err(params.invalid("from")),
        };
        let limit @ 1..=MAX_LIMIT = params.optional("limit")?.unwrap_or(DEFAULT_LIMIT) else {
            return Err(Error::invalid(format!("The limit must be between 1 and {MAX_LIMIT}.")));
        };
        let position = |text: &str| {
            text.split_once('-').and_then(|(index, offset)| index.parse().ok().zip(offset.parse().ok()))
        };
        let cursor = params.text("cursor").split_terminator('_').map(position).collect::<Option<_>>();
        let start_ms = if let Start::Time(time_ms) = start { Some(time_ms) } else { None };
        let period = time_or_age(&params, "until").and_then(|end_ms| Period::new(start_ms, end_ms));
        Ok(Self {
            start,
            period: period.map_err(|reason| Error::invalid(format!("The time in Until {reason}.")))?,
            partition: params.optional("partition")?,
            filter: Filter::parse(params.text("q")).map_err(Error::invalid)?,
            formats: params.formats()?,
            limit,
            shows_uncommitted: params.is_on("uncommitted"),
            cursor: cursor.ok_or_else(|| params.invalid("cursor"))?,
            params,
        })
    }

    /// Says how the time and the terms were understood, if there are any.
    pub fn reading(&self) -> Option<String> {
        let period = self.period.map(|period| format!("Records {period}."));
        let sentences = Vec::from_iter(period.into_iter().chain(self.filter.reading()));
        (!sentences.is_empty()).then(|| sentences.join(" "))
    }

    /// Adds the record to `unsearched` if it may match, but cannot be decoded.
    pub fn selects(&self, partition: i32, seen: &Seen<'_>, unsearched: &mut Unsearched) -> bool {
        let is_in_period = self.period.is_none_or(|period| period.contains(seen.time_ms));
        let is_visible = seen.label.is_none() || self.shows_uncommitted;
        if !is_in_period || !is_visible {
            return false;
        }
        self.filter.matches(seen.record, seen.decoder).unwrap_or_else(|undecoded| {
            // The bytes of a marker have no schema, although they can look like it.
            if !seen.batch.is_control() {
                unsearched.add(format_args!("partition {partition}"), seen.offset, &undecoded);
            }
            false
        })
    }

    pub fn visible(&self, bounds: &Bounds) -> Range<i64> {
        bounds.start..if self.shows_uncommitted { bounds.end } else { bounds.stable }
    }

    /// Says what the results may lack.
    pub fn warnings(&self, reader: &Reader) -> Vec<String> {
        let hidden: i128 = reader.bounds.values().map(|it| i128::from(it.end - self.visible(it).end)).sum();
        let open = (hidden > 0 && self.start != Start::Live).then(|| {
            format!(
                "An open transaction holds back {}. Select \"Uncommitted\" to see them.",
                count(hidden, "offset")
            )
        });
        let undecoded = reader.reading.decoder.failures().map(|(side, reason)| {
            format!("At least one {} is shown as bytes, because {reason}.", side.name())
        });
        let undecoded = Vec::from_iter(undecoded);
        let trouble = reader.reading.trouble.as_ref().filter(|_| undecoded.is_empty());
        let guessed =
            trouble.map(|cause| format!("At least one record is read without its schema, because {cause}."));
        reader.warnings().chain(open).chain(undecoded).chain(guessed).collect()
    }

    /// The offsets to search in each partition that the reader can reach.
    pub async fn ranges(&self, reader: &mut Reader) -> Vec<(i32, Range<i64>)> {
        let bounds = reader.bounds.clone();
        let at_time = match self.start {
            Start::Time(time) => {
                reader.offsets(bounds.keys(), OffsetSpec::Timestamp(time), Isolation::ReadUncommitted).await
            }
            _ => BTreeMap::new(),
        };
        let ranges = bounds.iter().filter_map(|(index, bounds)| {
            let first = match self.start {
                Start::Newest | Start::Live => i64::MAX,
                Start::Oldest => 0,
                Start::Offset(offset) => offset,
                Start::Time(_) => {
                    Some(*at_time.get(index)?).filter(|offset| *offset >= 0).unwrap_or(i64::MAX)
                }
            };
            let all = self.visible(bounds);
            let position = self.cursor.get(index).copied().unwrap_or(first).max(all.start).min(all.end);
            Some((*index, if self.start == Start::Newest { all.start..position } else { position..all.end }))
        });
        ranges.collect()
    }

    pub fn next_page(&self, topic: &str, cursor: &BTreeMap<i32, i64>) -> String {
        let mut positions = self.cursor.clone();
        positions.extend(cursor);
        let positions: Vec<_> = positions.iter().map(|(index, offset)| format!("{index}-{offset}")).collect();
        self.params.url(&format!("/topics/{topic}"), &[("cursor", &positions.join("_"))])
    }
}
