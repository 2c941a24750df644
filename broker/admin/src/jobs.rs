//! Single jobs of a queue, and the settings that decide about their delivery.

use crate::lag;
use crate::text::count;
use crate::time::format_duration;
use ottla_client::{Admin, ClientError, ConfigResource, JobPass, JobQuery};
use ottla_types::jobs::{Job, JobState, Tally, Verb};
use ottla_types::share::{
    BACKOFF, DELIVERY_LIMIT, FILTER, KEY_ORDER, LOCK_DURATION, MAX_BACKOFF, PREFETCH, UNLIMITED_DELIVERIES,
    VISIBILITY_TIMEOUT,
};
use serde::Serialize;

const TTL: &str = "ottla.share.record.ttl.ms";

/// Prepares a pass. It fails rather than leave out a topic that the user may not describe.
pub async fn begin(admin: &Admin, query: JobQuery) -> Result<JobPass, ClientError> {
    if query.state == JobState::Dead {
        return admin.jobs(query).await;
    }
    let group = admin.describe_group(&query.group).await?;
    if group.kind != "share" {
        return Err(ClientError::Misuse(format!("{:?} is a consumer group, so it has no jobs", group.id)));
    }
    if !query.selection.ids.is_empty() {
        return admin.jobs(query).await;
    }
    // Both wait for a leader that is still counting a new backlog, so they do that together.
    let (lag, pass) = tokio::try_join!(lag::of_queue(admin, &group), admin.jobs(query))?;
    if lag.has_hidden_topics {
        return Err(ClientError::Misuse("the queue has a topic that this user may not read".to_owned()));
    }
    Ok(pass)
}

/// What a change has done or would do to its jobs, as a participle.
#[must_use]
pub const fn outcome(query: &JobQuery) -> &'static str {
    match (query.verb, query.state) {
        (Verb::List, _) => "listed",
        (Verb::Retry, JobState::Dead) => "retried",
        (Verb::Retry, _) => "made due",
        (Verb::Discard, JobState::Dead) => "discarded",
        (Verb::Discard, _) => "cancelled",
        (Verb::Purge, _) => "purged",
    }
}

/// The number of jobs that a pass has dealt with.
#[must_use]
pub fn total(tally: &Tally, thing: &str) -> String {
    let qualifier = if tally.is_lower_bound { "at least " } else { "" };
    format!("{qualifier}{}", count(tally.total() as usize, thing))
}

/// Explains a total that is only a lower bound.
#[must_use]
pub fn uncertainty(tally: &Tally, has_finished: bool) -> Option<&'static str> {
    tally.is_lower_bound.then_some(if has_finished {
        "a broker has failed meanwhile, so the number is incomplete, but nothing needs to be repeated"
    } else {
        "the last request may have changed further jobs, or may do so later; check the cluster's health and the \
         queue's counts before you repeat this"
    })
}

/// A clause for each cause for which a pass leaves out jobs.
#[must_use]
pub fn omissions(tally: &Tally) -> Vec<String> {
    let causes = [
        (tally.hidden, "record", "cannot be seen until an open transaction ends"),
        (
            tally.missing.len() as u64,
            "job",
            "cannot return, since neither the topic nor a letter has the record",
        ),
        (tally.malformed.len() as u64, "letter", "cannot return, for lack of a valid source"),
        (tally.removed, "record", "cannot return, since the topic lost that content before any delivery"),
        (
            tally.blocked,
            "job",
            "must stay dead, since the queue lacks that partition or has not finished that offset",
        ),
        (
            tally.refused,
            "job",
            "must stay dead with all later ones, until the workers have made room in the queue",
        ),
    ];
    let named = causes.into_iter().filter(|(jobs, ..)| *jobs > 0);
    named.map(|(jobs, thing, cause)| format!("{} {cause}", count(jobs as usize, thing))).collect()
}

/// The line of a job's error that usually names the exception.
#[must_use]
pub fn last_error_line(job: &Job) -> Option<&str> {
    job.error.as_deref()?.lines().next_back()
}

/// The effective settings of a share group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Delivery {
    pub filter: String,
    pub order_by_key: bool,
    pub lock_ms: u64,
    /// SQS workers have this time instead of the lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub visibility_timeout_ms: Option<u64>,
    /// `None` stands for no limit, here and in the last two fields.
    pub max_deliveries: Option<u64>,
    pub backoff_ms: u64,
    pub max_backoff_ms: u64,
    pub prefetch: Option<u64>,
    pub ttl_ms: Option<u64>,
}

impl Delivery {
    /// Needs DescribeConfigs on the group.
    pub async fn read(admin: &Admin, group: &str) -> Result<Self, ClientError> {
        let entries = admin.describe_configs(&ConfigResource::group(group), None, false).await?;
        let unknown = |key: &str| ClientError::Protocol {
            what: format!("the settings of group {group:?}"),
            reason: format!("the brokers do not report {key}"),
        };
        let text = |key: &str| {
            let entry = entries.iter().find(|entry| entry.key == key).ok_or_else(|| unknown(key))?;
            Ok::<_, ClientError>(entry.value.as_deref().unwrap_or_default().trim())
        };
        let number = |key: &str| text(key)?.parse::<u64>().map_err(|_| unknown(key));
        Ok(Self {
            filter: text(FILTER)?.to_owned(),
            order_by_key: text(KEY_ORDER)?.eq_ignore_ascii_case("true"),
            lock_ms: number(LOCK_DURATION)?,
            visibility_timeout_ms: number(VISIBILITY_TIMEOUT).ok().map(|seconds| seconds * 1000),
            max_deliveries: Some(number(DELIVERY_LIMIT)?)
                .filter(|limit| *limit < UNLIMITED_DELIVERIES as u64),
            backoff_ms: number(BACKOFF)?,
            max_backoff_ms: number(MAX_BACKOFF)?,
            prefetch: Some(number(PREFETCH)?).filter(|jobs| *jobs > 0),
            ttl_ms: Some(number(TTL)?).filter(|ms| *ms > 0),
        })
    }

    /// The titles and values of all settings but the filter.
    #[must_use]
    pub fn rows(&self) -> [(&'static str, String); 6] {
        let attempts = match self.max_deliveries {
            None => "unlimited".to_owned(),
            Some(limit) if limit == 1 || self.backoff_ms == 0 => limit.to_string(),
            Some(limit) => format!("{limit}, over {}", format_duration(self.retry_time_ms(limit))),
        };
        let backoff = match self.backoff_ms {
            0 => "none".to_owned(),
            ms => format!("{}, doubling up to {}", format_duration(ms), format_duration(self.max_backoff_ms)),
        };
        let prefetch = self.prefetch.map(|jobs| count(jobs as usize, "job"));
        let through_sqs =
            self.visibility_timeout_ms.map(|ms| format!(", or {} through SQS", format_duration(ms)));
        [
            ("Order", if self.order_by_key { "per key" } else { "none" }.to_owned()),
            ("Lock", format_duration(self.lock_ms) + &through_sqs.unwrap_or_default()),
            ("Attempts", attempts),
            ("Backoff", backoff),
            ("Prefetch", prefetch.unwrap_or_else(|| "as the client asks".to_owned())),
            ("Expiry", self.ttl_ms.map_or_else(|| "none".to_owned(), format_duration)),
        ]
    }

    /// The sum of the delays between this many attempts.
    fn retry_time_ms(&self, attempts: u64) -> u64 {
        let delays = std::iter::successors(Some(self.backoff_ms), |ms| Some(ms.saturating_mul(2)));
        delays.take(attempts as usize - 1).map(|ms| ms.min(self.max_backoff_ms)).sum()
    }
}
