//! Shows the counts and problems of a share group. What the brokers do not report is unknown, and never 0.

use super::describe::{HIDDEN_TOPICS_NOTE, heading};
use crate::output::{self, Table, note};
use crate::time::format_duration;
use ottla_admin::jobs::Delivery;
use ottla_admin::lag::{self, QueueLag};
use ottla_admin::text::abbreviate;
use ottla_client::{Admin, ApiError, ClientError, DueJobs, GroupDescription, QueueStatus, ShareOffset};
use ottla_types::{ErrorCode, TopicPartition};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A partition that is being created or changes its leader can be counted within this time.
const LEADER_WAIT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const UNKNOWN: &str = "unknown";

/// The figures of a partition or of the whole group.
#[derive(Default)]
pub(crate) struct Figures {
    lag: Option<i64>,
    available: Option<i64>,
    pub(crate) in_flight: Option<i64>,
    pub(crate) delayed: Option<i64>,
    archiving: Option<i64>,
    pub(crate) dead: Option<i64>,
    pub(crate) due: Option<i64>,
    behind_key: Option<i64>,
    given_up: Option<i64>,
    filtered: Option<i64>,
    oldest_due_ms: Option<i64>,
    is_estimate: Option<bool>,
}

impl Figures {
    fn of(offset: &ShareOffset) -> Self {
        let counts = offset.counts;
        let jobs = offset.due.as_ref();
        Self {
            lag: counts.map(|counts| counts.lag()).or(offset.lag),
            available: counts.map(|counts| counts.available),
            in_flight: counts.map(|counts| counts.in_flight),
            delayed: counts.map(|counts| counts.delayed),
            archiving: counts.map(|counts| counts.archiving),
            dead: jobs.and_then(|jobs| jobs.dead),
            given_up: counts.map(|counts| counts.dead),
            filtered: jobs.and_then(|jobs| jobs.filtered),
            due: jobs.map(|jobs| jobs.due),
            behind_key: jobs.map(|jobs| jobs.behind_key),
            oldest_due_ms: jobs.and_then(|jobs| jobs.oldest_age_ms),
            is_estimate: jobs.map(|jobs| jobs.is_estimate),
        }
    }

    /// The counts with their names in JSON, in the order of the table's columns.
    fn counts(&self) -> [(&'static str, Option<i64>); 8] {
        [
            ("lag", self.lag),
            ("available", self.available),
            ("in_flight", self.in_flight),
            ("delayed", self.delayed),
            ("archiving", self.archiving),
            ("dead", self.dead),
            ("due", self.due),
            ("behind_key", self.behind_key),
        ]
    }

    fn added_to(&self, mut object: Value) -> Value {
        for (name, count) in self.counts() {
            object[name] = json!(count);
        }
        object["given_up"] = json!(self.given_up);
        object["filtered"] = json!(self.filtered);
        object["oldest_due_ms"] = json!(self.oldest_due_ms);
        object["estimate"] = json!(self.is_estimate);
        object
    }

    pub(crate) fn oldest_due(&self) -> String {
        match self.oldest_due_ms {
            None => UNKNOWN.to_owned(),
            Some(0) if self.due == Some(0) => "none".to_owned(),
            Some(age_ms) => format_duration(age_ms.unsigned_abs()),
        }
    }
}

/// A deleted topic has no jobs to count.
fn failures(lag: &QueueLag) -> impl Iterator<Item = (&TopicPartition, &ApiError)> {
    let failed = lag.offsets.iter().filter_map(|(at, offset)| Some((at, offset.as_ref().err()?)));
    failed.filter(|(_, error)| error.code != ErrorCode::UnknownTopicOrPartition)
}

pub(crate) struct Summary {
    pub(crate) group: GroupDescription,
    pub(crate) lag: QueueLag,
    pub(crate) status: Option<QueueStatus>,
    /// A user who may only describe the group still gets the rest.
    delivery: Result<Delivery, ClientError>,
}

impl Summary {
    pub(crate) async fn read(admin: &Admin, group: GroupDescription) -> Result<Self, ClientError> {
        let deadline = Instant::now() + LEADER_WAIT;
        let mut lag = lag::of_queue(admin, &group).await?;
        let is_incomplete = |lag: &QueueLag| {
            let mut due = lag.offsets.values().flatten().filter_map(|offset| offset.due.as_ref());
            // A broker that reports the one figure counts the dead jobs too.
            due.any(|due| due.dead.is_none() && due.filtered.is_some())
                || failures(lag).any(|(_, error)| error.code.is_retriable())
        };
        while is_incomplete(&lag) && Instant::now() < deadline {
            tokio::time::sleep(RETRY_INTERVAL).await;
            lag = lag::of_queue(admin, &group).await?;
        }
        let status = admin.queue_status(&group.id).await?;
        let delivery = Delivery::read(admin, &group.id).await;
        Ok(Self { group, lag, status, delivery })
    }

    /// A sentence for each partition that the totals lack.
    pub(crate) fn uncounted(&self) -> impl Iterator<Item = String> {
        failures(&self.lag).map(|(at, error)| format!("{}: {at} is not counted: {error}", self.group.id))
    }

    /// A sum that lacks a partition is a positive lower bound, or absent.
    pub(crate) fn totals(&self) -> Figures {
        let lag = self.lag.total();
        let rows: Vec<_> = self.lag.offsets.values().flatten().map(Figures::of).collect();
        let sum = |figure: fn(&Figures) -> Option<i64>| {
            let is_complete = lag.unknown_partitions == 0 && rows.iter().all(|row| figure(row).is_some());
            rows.iter().filter_map(figure).reduce(i64::saturating_add).filter(|sum| is_complete || *sum > 0)
        };
        let in_flight = sum(|row| row.in_flight);
        let within_limit =
            |due| self.status.as_ref().map_or(due, |status| status.due(due, in_flight.unwrap_or(0)));
        Figures {
            lag: lag.records,
            available: sum(|row| row.available),
            in_flight,
            delayed: sum(|row| row.delayed),
            archiving: sum(|row| row.archiving),
            dead: sum(|row| row.dead),
            given_up: sum(|row| row.given_up),
            filtered: sum(|row| row.filtered),
            due: sum(|row| row.due).map(within_limit),
            behind_key: sum(|row| row.behind_key),
            oldest_due_ms: lag.age_ms,
            is_estimate: rows.iter().filter_map(|row| row.is_estimate).max(),
        }
    }

    fn due_jobs(&self) -> impl Iterator<Item = (&TopicPartition, &DueJobs)> {
        self.lag.offsets.iter().filter_map(|(at, offset)| Some((at, offset.as_ref().ok()?.due.as_ref()?)))
    }

    /// Names what keeps the group from working.
    pub(crate) fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if let Some(status) = &self.status {
            problems
                .extend(status.missing_topics.iter().map(|topic| format!("topic {topic:?} does not exist")));
            if let Some(cause) = &status.dead_letter_problem {
                problems.push(format!("dead letters cannot be written: {cause}"));
            }
        }
        let mut blocked: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (at, jobs) in self.due_jobs() {
            if let Some(obstacle) = &jobs.obstacle {
                blocked.entry(obstacle).or_default().push(at.to_string());
            }
        }
        for (obstacle, partitions) in blocked {
            problems.push(format!("a limit of the broker blocks {}: {obstacle}", abbreviate(&partitions)));
        }
        problems
    }

    pub(crate) fn as_json(&self) -> Value {
        let partitions = self.lag.offsets.iter().map(|(at, result)| {
            let offset = result.as_ref().ok();
            let jobs = offset.and_then(|offset| offset.due.as_ref());
            offset.map(Figures::of).unwrap_or_default().added_to(json!({
                "topic": at.topic,
                "partition": at.partition,
                "start_offset": offset.and_then(|offset| offset.start_offset),
                "initial_offset": jobs.and_then(|jobs| jobs.initial_offset),
                "obstacle": jobs.and_then(|jobs| jobs.obstacle.as_ref()),
                "error": result.as_ref().err().map(ToString::to_string),
            }))
        });
        let status = self.status.as_ref();
        self.totals().added_to(json!({
            "group": self.group.id,
            "type": self.group.kind,
            "state": self.group.state,
            "assignor": self.group.assignor,
            "coordinator": self.group.coordinator,
            "members": self.group.members.len(),
            "topics": status.map(|status| &status.topics),
            "missing_topics": status.map(|status| &status.missing_topics),
            "paused": status.map(|status| status.is_paused),
            "max_in_flight": status.and_then(|status| status.max_in_flight),
            "dead_letter_topic": status.and_then(|status| status.dead_letter_topic.as_ref()),
            "dead_letter_problem": status.and_then(|status| status.dead_letter_problem.as_ref()),
            "delivery": self.delivery.as_ref().ok(),
            "partitions": partitions.collect::<Value>(),
        }))
    }

    pub(super) fn print(&self) -> std::io::Result<()> {
        let totals = self.totals();
        heading(&self.group)?;
        if let Some(status) = &self.status {
            print_status(status)?;
        }
        self.print_delivery(totals.filtered)?;
        let bounded = |is_complete: bool, count: i64| {
            if is_complete { count.to_string() } else { format!("at least {count}") }
        };
        let has_all_lags = self.lag.total().unknown_partitions == 0;
        let has_all_due = has_all_lags && self.due_jobs().count() == self.lag.offsets.len();
        field("Lag", &output::or_dash(totals.lag.map(|lag| bounded(has_all_lags, lag))))?;
        field("Due", totals.due.map(|due| bounded(has_all_due, due)).as_deref().unwrap_or(UNKNOWN))?;
        field("Oldest due", &totals.oldest_due())?;
        self.problems().iter().try_for_each(|problem| field("Problem", problem))?;
        output::line("")?;
        self.table().print()?;
        let unread: Vec<_> =
            self.due_jobs().filter(|(_, jobs)| jobs.is_estimate).map(|(at, _)| at.to_string()).collect();
        if !unread.is_empty() {
            note!(
                "note: the counts of {} are estimates; an offset that the leader has not read yet counts as due",
                abbreviate(&unread)
            );
        }
        if self.lag.has_hidden_topics {
            note!("{HIDDEN_TOPICS_NOTE}");
        }
        Ok(())
    }

    fn print_delivery(&self, filtered: Option<i64>) -> std::io::Result<()> {
        let delivery = match &self.delivery {
            Ok(delivery) => delivery,
            Err(error) => return field("Delivery", &format!("{UNKNOWN} ({error})")),
        };
        let filter = if delivery.filter.is_empty() { "none" } else { &delivery.filter };
        match filtered.filter(|records| *records > 0 || !delivery.filter.is_empty()) {
            Some(records) => {
                field("Filter", &format!("{filter}; {} skipped", output::count(records as usize, "record")))?
            }
            None => field("Filter", filter)?,
        }
        delivery.rows().iter().try_for_each(|(name, value)| field(name, value))
    }

    fn table(&self) -> Table {
        let mut table = Table::new(&[
            "TOPIC",
            "PARTITION",
            "START",
            "LAG",
            "AVAILABLE",
            "IN FLIGHT",
            "DELAYED",
            "ARCHIVING",
            "DEAD",
            "DUE",
            "BEHIND KEY",
            "OLDEST DUE",
        ]);
        for (at, offset) in &self.lag.offsets {
            let start = offset.as_ref().ok().and_then(|offset| offset.start_offset);
            let figures = offset.as_ref().map(Figures::of).unwrap_or_default();
            let mut cells = vec![at.topic.clone(), at.partition.to_string(), output::or_dash(start)];
            cells.extend(figures.counts().map(|(_, count)| output::or_dash(count)));
            cells.push(figures.oldest_due());
            table.row(cells);
        }
        table
    }
}

fn print_status(status: &QueueStatus) -> std::io::Result<()> {
    if !status.topics.is_empty() {
        field("Topics", &status.topics.join(", "))?;
    }
    if let Some(topic) = &status.dead_letter_topic {
        field("Dead letters", topic)?;
    }
    if let Some(limit) = status.max_in_flight {
        field("Limit", &format!("{limit} in flight"))?;
    }
    field("Paused", if status.is_paused { "yes" } else { "no" })
}

fn field(name: &str, value: &str) -> std::io::Result<()> {
    output::line(&format!("{name:<12} {value}"))
}
