//! The options of `ottla queue create` and `alter`, and the group settings that they stand for.

use super::current::Settings;
use crate::commands::group::share::OFFSET_RESET;
use crate::time::parse_duration;
use clap::Args;
use ottla_types::share::{
    BACKOFF, DEAD_LETTER_TOPIC, DELIVERY_LIMIT, FILTER, KEY_ORDER, LOCK_DURATION, MAX_BACKOFF, MAX_IN_FLIGHT,
    PREFETCH, TOPICS, UNLIMITED_DELIVERIES,
};
use std::collections::BTreeSet;

#[derive(Debug, Args)]
pub(super) struct QueueOptions {
    /// A topic with the jobs, which is created if it is missing. Repeat it to name all topics [new queue: NAME].
    #[arg(short, long = "topic", value_name = "TOPIC", value_delimiter = ',', value_parser = topic)]
    topics: Vec<String>,
    /// Number of partitions of each topic that is created for jobs [default: 1].
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    pub(super) partitions: Option<i32>,
    /// Number of replicas of each topic that is created [default: the broker's default.replication.factor].
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    pub(super) replication_factor: Option<i16>,
    /// Where the queue starts in a topic that is new to it [new queue: earliest].
    #[arg(long, value_name = "POSITION", value_parser = ["earliest", "latest"])]
    from: Option<String>,
    /// Delay before the first retry, which doubles with each further one [new queue: 1s].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    backoff: Option<i64>,
    /// Longest delay before a retry [new queue: 1h].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    max_backoff: Option<i64>,
    /// Number of attempts after which a job is dead, or `unlimited` [new queue: 36, which last for a day].
    #[arg(long, value_name = "N", value_parser = attempts)]
    max_deliveries: Option<i16>,
    /// Time that a worker has for a job, unless it renews the lock; usually from 15s to 12h [new queue: 5m].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    lock: Option<i64>,
    /// Number of jobs that a worker may hold, above 1 from each broker; 0 leaves that to the client [new queue: 1].
    #[arg(long, value_name = "N")]
    prefetch: Option<u32>,
    /// Start a job only when the earlier ones of its key are finished.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    order_by_key: Option<bool>,
    /// Number of jobs that all workers together may hold; 0 means no limit.
    #[arg(long, value_name = "N")]
    max_in_flight: Option<u32>,
    /// Take only records with matching headers, as in 'type=email|sms,region!=eu'; '' takes all.
    #[arg(long, value_name = "EXPR")]
    filter: Option<String>,
    /// Topic for dead jobs, which is created if it is missing; '' only counts them [new queue: the brokers' prefix,
    /// usually "dlq.", and NAME].
    #[arg(long, value_name = "TOPIC")]
    dead_letter_topic: Option<String>,
}

impl QueueOptions {
    /// The settings of the options that were given. The brokers validate them.
    pub(super) fn settings(&self) -> Settings {
        let topics: BTreeSet<&str> = self.topics.iter().map(String::as_str).collect();
        let topics = Vec::from_iter(topics).join(",");
        let all = [
            (TOPICS, Some(topics).filter(|list| !list.is_empty())),
            (OFFSET_RESET, self.from.clone()),
            (BACKOFF, text(self.backoff)),
            (MAX_BACKOFF, text(self.max_backoff)),
            (DELIVERY_LIMIT, text(self.max_deliveries)),
            (LOCK_DURATION, text(self.lock)),
            (PREFETCH, text(self.prefetch)),
            (KEY_ORDER, text(self.order_by_key)),
            (MAX_IN_FLIGHT, text(self.max_in_flight)),
            (FILTER, self.filter.clone()),
            (DEAD_LETTER_TOPIC, self.dead_letter_topic.clone()),
        ];
        all.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
    }
}

fn text(value: Option<impl ToString>) -> Option<String> {
    value.map(|value| value.to_string())
}

fn attempts(text: &str) -> Result<i16, String> {
    let number = if text.eq_ignore_ascii_case("unlimited") { Ok(UNLIMITED_DELIVERIES) } else { text.parse() };
    let most = UNLIMITED_DELIVERIES - 1;
    number
        .ok()
        .filter(|attempts| *attempts >= 1)
        .ok_or_else(|| format!("must be from 1 to {most}, or unlimited"))
}

fn topic(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" => Err("must be the name of a topic"),
        name => Ok(name.to_owned()),
    }
}
