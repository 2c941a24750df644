//! Runs a search or a live tail, and sends its rows and its progress as they arise.

use super::Output;
use super::query::{Query, Start};
use super::reader::Reader;
use super::scan::Seen;
use super::selection::{Direction, Selection};
use super::view::Row;
use crate::error::{Error, Result};
use crate::view::format::{count, number};
use ottla_admin::time::format_duration;
use ottla_client::{Isolation, OffsetSpec};
use ottla_search::Unsearched;
use serde_json::json;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{ControlFlow, Range};
use std::time::{Duration, Instant};

/// The offsets that are read at a time grow until they take about this long.
const WINDOW_TIME: Duration = Duration::from_millis(20);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
const LIVE_INTERVAL: Duration = Duration::from_millis(250);
const UNSEARCHED_ADVICE: &str =
    "To export, narrow the search, or choose a format under \"Keys as\" or \"Values as\".";

pub struct Search<'a> {
    pub reader: Reader,
    pub query: Query,
    pub output: &'a Output,
    pub unsearched: Unsearched,
}

impl Search<'_> {
    pub async fn run(mut self) -> Result<()> {
        if self.query.start == Start::Live {
            return self.follow().await;
        }
        let began = Instant::now();
        let mut selection = self.selection().await;
        let total = selection.unread();
        self.fill(&mut selection).await?;
        let next = selection.cursor().map(|cursor| self.query.next_page(&self.reader.topic, &cursor));
        let mut status = count(selection.found(), "record");
        if !self.query.filter.is_empty() || self.query.period.is_some() {
            let extent = match (&next, self.query.cursor.is_empty()) {
                (None, true) => "found",
                (None, false) => "on this page, which is the last",
                (Some(_), _) => "on this page, and more may match",
            };
            let took = format_duration(began.elapsed().as_millis() as u64);
            status += &format!(
                " {extent}. Searched {} of {} in {took}.",
                number(selection.searched()),
                count(total, "offset")
            );
        }
        let can_export = self.unsearched.is_empty();
        let warnings = self.warnings();
        self.output
            .send(json!({"status": status, "warnings": warnings, "next": next, "can_export": can_export, "done": true}))
            .await
    }

    fn warnings(&self) -> Vec<String> {
        let unsearched = self.unsearched.report().map(|report| format!("{report}. {UNSEARCHED_ADVICE}"));
        unsearched.into_iter().chain(self.query.warnings(&self.reader)).collect()
    }

    async fn selection(&mut self) -> Selection {
        let direction =
            if self.query.start == Start::Newest { Direction::Backward } else { Direction::Forward };
        let ranges = self.query.ranges(&mut self.reader).await;
        let mut selection = Selection::new(direction, self.query.limit, ranges.into_iter());
        for led in self.reader.known_tiers().await {
            selection.set_local_start(led.partition, led.local_start_offset);
        }
        selection
    }

    /// Each round sends the newest matches since the round before, which the browser puts on top.
    async fn follow(&mut self) -> Result<()> {
        let (mut positions, mut arrived) = (BTreeMap::new(), 0_u64);
        // A partition that is added later is read from its beginning.
        let last_index = self.reader.bounds.keys().chain(self.reader.unreachable.keys()).max().copied();
        loop {
            let ranges =
                self.reader.bounds.iter().map(|(index, bounds)| {
                    let all = self.query.visible(bounds);
                    let position = positions
                        .insert(*index, all.end)
                        .unwrap_or(if Some(*index) <= last_index { all.end } else { 0 });
                    (*index, position.max(all.start).min(all.end)..all.end)
                });
            let mut selection = Selection::new(Direction::Backward, self.query.limit, ranges);
            arrived = arrived.saturating_add(selection.unread());
            self.fill(&mut selection).await?;
            let status = format!(
                "Live: {}. The list keeps the newest {}.",
                count(arrived, "new offset"),
                count(self.query.limit, "record")
            );
            self.output.send(json!({"status": status, "warnings": self.warnings()})).await?;
            tokio::time::sleep(LIVE_INTERVAL).await;
            self.reader.refresh(self.query.partition).await?;
        }
    }

    async fn fill(&mut self, selection: &mut Selection) -> Result<()> {
        let (total, first_length, mut lengths, mut reported) =
            (selection.unread(), selection.limit as i64, BTreeMap::new(), Instant::now());
        while let Some((index, window)) =
            selection.next_window(|index| lengths.get(&index).copied().unwrap_or(first_length))
        {
            let (began, length) = (Instant::now(), window.end - window.start);
            let rows = match self.read(selection, index, &window).await {
                Ok(rows) => rows,
                Err(error) if error.is_denial() => return Err(error),
                Err(error) => {
                    self.recover(selection, index, &error).await;
                    continue;
                }
            };
            // Even with a distant leader a window has to fill a few fetches.
            let is_short = began.elapsed() < WINDOW_TIME || length < 100 * first_length;
            lengths.insert(index, if is_short { length.saturating_mul(4) } else { length / 4 * 3 });
            for (place, row) in rows {
                self.output
                    .send(json!({
                        "place": place,
                        "limit": selection.limit,
                        "row": row.render(&self.reader.topic, &self.query.params).0,
                    }))
                    .await?;
            }
            if reported.elapsed() > PROGRESS_INTERVAL && self.query.start != Start::Live {
                let read = selection.searched();
                let status = format!(
                    "Searched {} of {}, and found {}{}.",
                    number(read),
                    count(total, "offset"),
                    if selection.found() == selection.limit { "at least " } else { "" },
                    selection.found()
                );
                self.output
                    .send(json!({
                        "status": status,
                        "progress": read as f64 / total as f64,
                        "warnings": self.warnings(),
                    }))
                    .await?;
                reported = Instant::now();
            }
        }
        Ok(())
    }

    /// Continues at the log start offset if retention has overtaken the search.
    async fn recover(&mut self, selection: &mut Selection, index: i32, error: &Error) {
        let starts =
            self.reader.offsets([index].iter(), OffsetSpec::Earliest, Isolation::ReadUncommitted).await;
        if starts.get(&index).is_some_and(|start| selection.skip_below(index, *start)) {
            self.reader.warn(format!("Old records of partition {index} were deleted during the search."));
        } else {
            self.reader.warn(format!("Partition {index} was not read to its end. {}", error.message));
            selection.give_up(index);
        }
    }

    /// Returns the matches in `window` that enter the page, each with its place.
    async fn read(
        &mut self,
        selection: &mut Selection,
        index: i32,
        window: &Range<i64>,
    ) -> Result<Vec<(usize, Row)>> {
        let (query, is_forward) = (&self.query, selection.direction == Direction::Forward);
        let (mut rows, mut furthest_ms) = (VecDeque::new(), None);
        let mut visit = |seen: Seen<'_>| {
            // A marker has the broker's time, which says nothing about that of the records around it.
            if !seen.batch.is_control() && (is_forward || furthest_ms.is_none()) {
                furthest_ms = Some(seen.time_ms);
            }
            if query.selects(index, &seen, &mut self.unsearched) {
                rows.insert(if is_forward { rows.len() } else { 0 }, Row::of(index, &seen));
                rows.truncate(query.limit);
            }
            if is_forward && rows.len() == query.limit {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        self.reader.read(index, window, &mut visit).await?;
        let is_complete = rows.len() < query.limit;
        let placed = rows
            .into_iter()
            .filter_map(|row| Some((selection.offer(index, row.offset, row.time_ms)?, row)))
            .collect();
        if is_complete {
            selection.finish(index, window, furthest_ms);
        }
        Ok(placed)
    }
}
