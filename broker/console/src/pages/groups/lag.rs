//! A group's lag: now, over time and in each partition, and when it will be gone.

use super::delivery;
use super::queue::{Jobs, Queue};
use crate::error::Result;
use crate::view::format::or_dash;
use crate::view::layout::Page;
use crate::view::list::{Column, List};
use crate::view::{Tone, empty, figures, format, graph, name, notice, number_cell, section, topic_link};
use crate::visit::Visit;
use maud::{Markup, html};
use ottla_admin::amount::Amount;
use ottla_admin::lag::{self, GroupLag, PartitionLag, QueueLag};
use ottla_admin::time;
use ottla_client::activity::{Period, Query, Series};
use ottla_client::{GroupDescription, Isolation, OffsetSpec};
use ottla_types::TopicPartition;
use std::cmp::Ordering::{Greater, Less};
use std::collections::BTreeSet;

/// The trend is taken from the last two minutes.
const TREND_POINTS: usize = 24;

struct Row {
    at: TopicPartition,
    /// The committed offset, or the start offset of a queue.
    offset: Option<i64>,
    end: Option<i64>,
    lag: Option<u64>,
    member: Option<String>,
    jobs: Jobs,
}

const TOPIC: Column<Row> = Column::Text("Topic", |row| &row.at.topic);
const PARTITION: Column<Row> = Column::Number("Partition", |row| row.at.partition.try_into().ok());
const LAG: Column<Row> = Column::Number("Lag", |row| row.lag);
const OF_LOG: &[Column<Row>] = &[
    TOPIC,
    PARTITION,
    Column::Number("Committed offset", |row| row.offset?.try_into().ok()),
    Column::Number("End offset", |row| row.end?.try_into().ok()),
    LAG,
    Column::Text("Client", |row| row.member.as_deref().unwrap_or_default()),
];
const OF_QUEUE: &[Column<Row>] = &[
    TOPIC,
    PARTITION,
    Column::Number("Start offset", |row| row.offset?.try_into().ok()),
    LAG,
    Column::Number("Due", |row| row.jobs.due()?.try_into().ok()),
    Column::Number("Oldest due", |row| row.jobs.oldest_age_ms()?.try_into().ok()),
    Column::Number("Behind key", |row| row.jobs.behind_key()?.try_into().ok()),
    Column::Number("In flight", |row| row.jobs.in_flight()?.try_into().ok()),
    Column::Number("Delayed", |row| row.jobs.delayed()?.try_into().ok()),
    Column::Number("Dead", |row| row.jobs.dead()?.try_into().ok()),
];

/// The assigned topics that the user may describe. The broker does not filter the assignments of a classic group.
pub async fn visible_topics(visit: &Visit, group: &GroupDescription) -> Result<BTreeSet<String>> {
    let assigned: BTreeSet<_> =
        group.members.iter().flat_map(|it| &it.assignment).map(|at| at.topic.clone()).collect();
    let described = visit.admin().describe_topics(&Vec::from_iter(assigned)).await?;
    Ok(described.into_iter().filter_map(|(name, found)| found.is_ok().then_some(name)).collect())
}

/// A group's partitions, and what they add up to.
struct Progress {
    rows: Vec<Row>,
    /// `None` without any partition.
    lag: Option<Amount>,
    /// The partitions that hold records but no committed offset, or from which a queue has not fetched.
    uncommitted: usize,
    /// The partitions whose leader does not answer.
    unanswered: usize,
    /// The partitions that end before the committed offset.
    beyond_end: usize,
    /// The topics that the running group no longer subscribes to.
    left_topics: BTreeSet<String>,
    has_hidden_topics: bool,
}

async fn progress_of_log(visit: &Visit, group: &GroupDescription) -> Result<Progress> {
    let visible = visible_topics(visit, group).await?;
    let found = lag::of_group(visit.admin(), group, |topic| visible.contains(topic)).await?;
    let lag = found.records();
    let GroupLag { partitions, unlisted_partitions, has_hidden_topics } = found;
    let uncommitted =
        unlisted_partitions + partitions.iter().filter(|row| row.lag == PartitionLag::Uncommitted).count();
    let unanswered = partitions.iter().filter(|row| !row.is_left && row.end.is_err()).count();
    let beyond_end =
        partitions.iter().filter(|row| !row.is_left && row.lag == PartitionLag::BeyondEnd).count();
    let left_topics = partitions.iter().filter(|row| row.is_left).map(|row| row.at.topic.clone()).collect();
    let rows = partitions.into_iter().map(|row| Row {
        offset: row.committed,
        end: row.end.ok(),
        lag: row.lag.records().map(i64::unsigned_abs),
        at: row.at,
        member: row.member,
        jobs: Jobs::default(),
    });
    Ok(Progress {
        rows: rows.collect(),
        lag,
        uncommitted,
        unanswered,
        beyond_end,
        left_topics,
        has_hidden_topics,
    })
}

async fn progress_of_queue(visit: &Visit, group: &GroupDescription) -> Result<Progress> {
    let found = lag::of_queue(visit.admin(), group).await?;
    let lag = found.records();
    let QueueLag { offsets, has_hidden_topics, .. } = found;
    let uncommitted = offsets.values().flatten().filter(|offset| offset.lag.is_none()).count();
    let unanswered = offsets.values().filter(|found| found.is_err()).count();
    let rows = offsets.into_iter().map(|(at, found)| {
        let found = found.ok();
        Row {
            at,
            offset: found.as_ref().and_then(|it| it.start_offset),
            end: None,
            lag: found.as_ref().and_then(|it| it.lag).map(i64::unsigned_abs),
            member: None,
            jobs: found.map(|offset| Jobs { counts: offset.counts, due: offset.due }).unwrap_or_default(),
        }
    });
    Ok(Progress {
        rows: rows.collect(),
        lag,
        uncommitted,
        unanswered,
        beyond_end: 0,
        left_topics: BTreeSet::new(),
        has_hidden_topics,
    })
}

pub async fn page(visit: &Visit) -> Result<Page> {
    let (group, period) = (super::describe(visit).await?, graph::period(visit));
    let is_queue = super::is_queue(&group);
    let progress = if is_queue {
        progress_of_queue(visit, &group).await?
    } else {
        progress_of_log(visit, &group).await?
    };
    let warnings = warnings(visit, &progress, is_queue).await;
    let Progress { rows, lag, has_hidden_topics, .. } = progress;
    let history = async |period| {
        let query = Query::Lag { group: group.id.clone(), period };
        visit.admin().activity(group.coordinator, query).await.map(|activity| activity.lag)
    };
    let recent = history(Period::TenMinutes).await;
    let counted = lag.and_then(Amount::lower_bound);
    let graph = match history(period).await {
        Ok(mut series) => {
            // The last value stands for the present, although its samples may be from before an outage.
            if let Some(last) = series.last_mut().filter(|_| counted.is_none()) {
                *last = None;
            }
            graph::draw("Lag", period, format::number, &[("Records", series)])
        }
        Err(error) => graph::unavailable(error),
    };
    let status = if is_queue { visit.admin().queue_status(&group.id).await? } else { None };
    let catch_up = if status.as_ref().is_some_and(|status| status.is_paused) {
        "Paused".to_owned()
    } else {
        let is_polled = rows.iter().filter_map(|row| row.jobs.due.as_ref()).any(|due| due.is_polled);
        let members = group.members.len() + usize::from(is_polled);
        or_dash(counted.zip(recent.ok()).map(|(lag, recent)| outlook(lag, &recent, members)))
    };
    let mut totals = vec![("Lag", or_dash(lag.map(format::amount))), ("Time to catch up", catch_up)];
    let queue = is_queue.then(|| Queue {
        partitions: rows.iter().map(|row| &row.jobs).collect(),
        status: status.as_ref(),
        is_lag_known: counted.is_some(),
        has_hidden_topics,
    });
    totals.extend(queue.iter().flat_map(Queue::figures));
    let filtered = queue.as_ref().and_then(Queue::filtered);
    let notices = queue.map(|queue| queue.notices()).unwrap_or_default();
    let none =
        empty("No offsets yet", "Partitions appear when the group is assigned one, or commits an offset.");
    let list = List::new(visit, if is_queue { OF_QUEUE } else { OF_LOG }, rows);
    let body = html! {
        div.stack { (notices) (warnings) }
        (figures(&totals))
        @if let Some(status) = &status { (delivery::summary(visit, status, filtered).await) }
        (graph::section(visit, "Over time", graph))
        (section("Partitions", list.table(none, |row| cells(row, is_queue))))
    };
    Ok(super::frame(visit, &group, body).live())
}

async fn warnings(visit: &Visit, progress: &Progress, is_queue: bool) -> Markup {
    let rows =
        Vec::from_iter(progress.rows.iter().filter(|row| !progress.left_topics.contains(&row.at.topic)));
    let reachable: Vec<_> = rows.iter().filter(|row| row.end.is_some()).map(|row| row.at.clone()).collect();
    let starts = visit.admin().offsets_of(&reachable, OffsetSpec::Earliest, Isolation::ReadUncommitted).await;
    let deleted =
        rows.iter().filter_map(|row| Some(starts.get(&row.at)?.ok()?.saturating_sub(row.offset?).max(0)));
    let deleted = deleted.fold(0, i64::saturating_add);
    let without_start = if is_queue {
        "from which no worker has fetched yet"
    } else {
        "with records but no committed offset"
    };
    html! {
        @if deleted > 0 {
            (notice(
                Tone::Bad,
                &format!(
                    "The lag includes {} deleted before the group got there. Check the retention.",
                    format::count(deleted, "record"),
                ),
            ))
        }
        @if progress.beyond_end > 0 {
            (notice(
                Tone::Bad,
                &format!(
                    "The committed offset is beyond the end of {}, so consumers may skip records. Reset the offsets.",
                    format::count(progress.beyond_end, "partition"),
                ),
            ))
        }
        @if progress.uncommitted > 0 {
            (notice(
                Tone::Warning,
                &format!(
                    "The lag leaves out {} {without_start}.",
                    format::count(progress.uncommitted, "partition"),
                ),
            ))
        }
        @for topic in &progress.left_topics {
            (notice(Tone::Neutral, &format!("The lag leaves out `{topic}`, to which no member subscribes.")))
        }
        @if progress.has_hidden_topics {
            (notice(Tone::Neutral, "The lag leaves out the topics that you may not describe."))
        }
        @if progress.unanswered > 0 {
            (notice(
                Tone::Warning,
                &format!(
                    "The lag is unknown, because no leader answers for {}.",
                    format::count(progress.unanswered, "partition"),
                ),
            ))
        }
    }
}

fn cells(row: &Row, is_queue: bool) -> Markup {
    let TopicPartition { topic, partition } = &row.at;
    html! {
        td { (topic_link(topic)) } td.number { (partition) }
        td.number {
            @if let Some(offset) = row.offset {
                a href={ "/topics/" (topic) "?from=offset&partition=" (partition) "&offset=" (offset) } {
                    (offset)
                }
            }
            @else { "–" }
        }
        @if is_queue {
            (number_cell(row.lag))
            (row.jobs.cells())
        } @else {
            td.number { (or_dash(row.end)) }
            (number_cell(row.lag))
            td { (name(&or_dash(row.member.as_ref()))) }
        }
    }
}

/// Extrapolates the fall of the lag since its recent peak. Commits make a steady lag jump, so a trend needs most
/// steps to agree with it.
fn outlook(lag: u64, recent: &Series, members: usize) -> String {
    let newest_first: Vec<(u64, u64)> = recent
        .iter()
        .rev()
        .take(TREND_POINTS)
        .zip(0..)
        .filter_map(|(lag, age)| Some(((*lag)?, age)))
        .collect();
    let steps = |points: &[(u64, u64)], order| {
        points.array_windows().filter(|[newer, older]| newer.0.cmp(&older.0) == order).count()
    };
    let peak = newest_first.iter().map(|(lag, _)| *lag).max();
    let since_peak = newest_first.split_inclusive(|(lag, _)| Some(*lag) == peak).next().unwrap_or_default();
    match since_peak {
        _ if lag == 0 => "Caught up",
        [last, .., peak] if steps(since_peak, Less) >= 2 + 3 * steps(since_peak, Greater) => {
            let elapsed_ms = (peak.1 - last.1) * Period::TenMinutes.step_ms();
            let remaining_ms = lag as f64 * elapsed_ms as f64 / (peak.0 - last.0) as f64;
            return format!("About {}", time::format_duration((remaining_ms as u64).max(1_000)));
        }
        _ if members == 0 => "No consumers",
        _ if newest_first.len() < 3 => "Measuring…",
        _ if steps(&newest_first, Greater) >= 2 + 3 * steps(&newest_first, Less) => "Falling behind",
        _ => "Lag is steady",
    }
    .to_owned()
}

#[cfg(test)]
mod tests {
    fn outlook(lags: &[u64], members: usize) -> String {
        super::outlook(*lags.last().unwrap(), &lags.iter().copied().map(Some).collect(), members)
    }

    #[test]
    fn only_a_falling_lag_has_a_time_to_catch_up() {
        assert_eq!(outlook(&[0, 1_000, 1_000, 900, 800], 1), "About 40 s");
        assert_eq!(outlook(&[100, 200, 300], 1), "Falling behind");
        assert_eq!(outlook(&[100, 200, 300], 0), "No consumers");
        assert_eq!(outlook(&[90, 40, 80, 30, 70, 50], 1), "Lag is steady");
        assert_eq!(outlook(&[5], 1), "Measuring…");
        assert_eq!(outlook(&[5, 0], 0), "Caught up");
    }
}
