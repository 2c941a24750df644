//! The parameters of a search.

use super::filter::Filter;
use crate::error::{Error, Result};
use crate::params::Params;
use std::collections::BTreeMap;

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
    pub limit: usize,
    /// Includes aborted records, open transactions and markers.
    pub shows_uncommitted: bool,
    /// The positions at which the previous page ended.
    pub cursor: BTreeMap<i32, i64>,
    params: Params,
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
        Ok(Self {
            start,
            partition: params.optional("partition")?,
            filter: Filter::parse(params.text("q")).map_err(Error::invalid)?,
            limit,
            shows_uncommitted: params.is_on("uncommitted"),
            cursor: cursor.ok_or_else(|| params.invalid("cursor"))?,
            params,
        })
    }

    pub fn next_page(&self, topic: &str, cursor: &BTreeMap<i32, i64>) -> String {
        let mut positions = self.cursor.clone();
        positions.extend(cursor);
        let positions: Vec<_> = positions.iter().map(|(index, offset)| format!("{index}-{offset}")).collect();
        self.params.url(&format!("/topics/{topic}"), &[("cursor", &positions.join("_"))])
    }
}
