//! Lists and changes single jobs of a queue, one partition after another.
//!
//! The brokers decide about each job once, so a request can be repeated. Its jobs may then be missing from the tally.

use super::Admin;
use super::control::{exchange, unexpected};
use crate::client::Backoff;
use crate::{ClientError, Isolation};
use ottla_protocol::cluster_admin::{AdminRequest, AdminResponse};
use ottla_types::jobs::{Job, JobId, JobState, JobsPage, JobsRequest, Selection, Tally, Verb};
use ottla_types::share::DEAD_LETTER_TOPIC;
use ottla_types::{ErrorCode, Offset, TimestampMs, TopicPartition};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

/// The ids must fit into one request.
const MAX_IDS: usize = 200;
/// A change waits this long in all for the transactions that hide some of its jobs.
const TRANSACTION_WAIT: Duration = Duration::from_secs(5);
const TRANSACTION_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobQuery {
    pub group: String,
    pub state: JobState,
    pub verb: Verb,
    pub selection: Selection,
    /// The most jobs to list or change.
    pub limit: u64,
    pub is_dry_run: bool,
}

impl JobQuery {
    #[must_use]
    pub fn of_all(group: &str, state: JobState, verb: Verb) -> Self {
        let selection = Selection::default();
        Self { group: group.to_owned(), state, verb, selection, limit: u64::MAX, is_dry_run: false }
    }

    fn is_change(&self) -> bool {
        self.verb != Verb::List && !self.is_dry_run
    }
}

/// One pass over the jobs of a query. Jobs that are produced or die after its start are not part of it.
#[derive(Debug)]
pub struct JobPass {
    admin: Admin,
    pub query: JobQuery,
    /// The offsets that remain. For dead jobs, these are offsets in the dead-letter topic.
    pub rest: VecDeque<(TopicPartition, Range<Offset>)>,
    /// The results so far, also after an error.
    pub tally: Tally,
    /// See [`JobsRequest::previewed_at`].
    pub previewed_at: Option<TimestampMs>,
    /// See [`JobsRequest::ends_leases`].
    pub ends_leases: bool,
    /// What remains of [`TRANSACTION_WAIT`].
    patience: Duration,
}

impl Admin {
    /// Prepares a pass. For dead jobs, it fails if the group has no dead-letter topic.
    pub async fn jobs(&self, query: JobQuery) -> Result<JobPass, ClientError> {
        if query.selection.ids.len() > MAX_IDS {
            return Err(ClientError::Misuse(format!("at most {MAX_IDS} jobs can be named at once")));
        }
        let rest = if query.state == JobState::Dead {
            self.letter_ranges(&query.group).await?
        } else {
            self.job_ranges(&query).await?
        };
        let mut pass = JobPass::new(self, query, rest);
        if pass.query.is_change() && pass.query.limit < u64::MAX {
            pass.confine_to_limit().await?;
        }
        Ok(pass)
    }

    async fn job_ranges(
        &self,
        query: &JobQuery,
    ) -> Result<VecDeque<(TopicPartition, Range<Offset>)>, ClientError> {
        let ids = &query.selection.ids;
        let partitions: BTreeSet<_> = if ids.is_empty() {
            self.share_group_offsets(&query.group).await?.into_keys().collect()
        } else {
            ids.iter().map(|id| id.at.clone()).collect()
        };
        let logs = self.log_ranges(&Vec::from_iter(partitions), Isolation::ReadUncommitted).await?;
        // A returned job may precede the start of the log.
        Ok(if ids.is_empty() {
            logs.into_iter().map(|(at, log)| (at, 0..log.end)).collect()
        } else {
            let exists = |id: &&JobId| logs.get(&id.at).is_some_and(|log| id.offset < log.end);
            ids.iter().filter(exists).map(|id| (id.at.clone(), id.offset..id.offset + 1)).collect()
        })
    }

    async fn letter_ranges(
        &self,
        group: &str,
    ) -> Result<VecDeque<(TopicPartition, Range<Offset>)>, ClientError> {
        let topic = self.queue_status(group).await?.and_then(|status| status.dead_letter_topic);
        let topic = topic.ok_or_else(|| {
            ClientError::Misuse(format!(
                "group {group:?} has no dead-letter topic: {DEAD_LETTER_TOPIC} is not set"
            ))
        })?;
        let indexes = self.client.partitions(&topic, false).await?;
        let partitions: Vec<_> =
            indexes.into_iter().map(|index| TopicPartition::new(&topic, index)).collect();
        Ok(self.log_ranges(&partitions, Isolation::ReadUncommitted).await?.into_iter().collect())
    }

    /// Waits for a new leader or coordinator, and notes in `tally` that a change may have happened meanwhile.
    async fn ask_about_jobs(&self, request: JobsRequest, tally: &mut Tally) -> Result<JobsPage, ClientError> {
        let what = format!("the jobs of {:?} in {}", request.group, request.at);
        let is_change = request.is_change();
        let request = AdminRequest::Jobs(Box::new(request));
        let options = self.client().options();
        let deadline = Instant::now() + options.retry_timeout;
        let mut attempt = 0;
        let mut backoff = Backoff::default();
        let may_pass = |error: &ClientError| match error.code() {
            Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::CorruptMessage) => false,
            Some(ErrorCode::FencedStateEpoch) => true,
            _ => error.is_retriable(),
        };
        loop {
            let call = async {
                exchange(
                    &self.connection_for_attempt(attempt).await?,
                    &what,
                    &request,
                    options.request_timeout,
                )
                .await
            };
            let error = match call.await {
                Ok(AdminResponse::Jobs(page)) => return Ok(*page),
                Ok(other) => return Err(unexpected(&what, &other)),
                Err(error) => error,
            };
            tally.is_lower_bound |= is_change && may_pass(&error);
            if !may_pass(&error) || Instant::now() >= deadline {
                return Err(error);
            }
            attempt += 1;
            backoff.wait(self.client(), error).await;
        }
    }
}

impl JobPass {
    fn new(admin: &Admin, query: JobQuery, rest: VecDeque<(TopicPartition, Range<Offset>)>) -> Self {
        let patience = if query.is_change() { TRANSACTION_WAIT } else { Duration::ZERO };
        Self {
            admin: admin.clone(),
            query,
            rest,
            tally: Tally::default(),
            previewed_at: None,
            ends_leases: false,
            patience,
        }
    }

    /// Ends the offsets where a dry run reaches the limit. A repeated request would otherwise take that many again.
    async fn confine_to_limit(&mut self) -> Result<(), ClientError> {
        let query = JobQuery { is_dry_run: true, ..self.query.clone() };
        let mut trial = Self { patience: self.patience, ..Self::new(&self.admin, query, self.rest.clone()) };
        let mut seen = VecDeque::new();
        while let Some((at, offsets)) = trial.rest.front().cloned()
            && let hidden = trial.tally.hidden
            && trial.advance().await?.is_some()
        {
            let next = trial.rest.front().filter(|(own, rest)| *own == at && rest.end == offsets.end);
            let end = next.map_or(offsets.end, |(_, rest)| rest.start) - (trial.tally.hidden - hidden) as i64;
            seen.push_back((at, offsets.start..end));
        }
        seen.retain(|(_, offsets)| !offsets.is_empty());
        self.rest = seen;
        self.tally.hidden = if trial.tally.total() < self.query.limit { trial.tally.hidden } else { 0 };
        Ok(())
    }

    /// Leaves out everything before a [`Job::position`].
    pub fn skip_to(&mut self, position: &JobId) -> Result<(), ClientError> {
        self.rest.retain(|(at, _)| *at >= position.at);
        let first = self.rest.front_mut().filter(|(at, _)| *at == position.at);
        let (_, offsets) =
            first.ok_or_else(|| ClientError::Misuse(format!("{position} is no position in this list")))?;
        offsets.start = position.offset;
        Ok(())
    }

    /// Makes one request, and returns the jobs that it has listed. Returns `None` when the pass has ended.
    pub async fn advance(&mut self) -> Result<Option<Vec<Job>>, ClientError> {
        let JobQuery { group, state, verb, selection, limit, is_dry_run } = self.query.clone();
        let limit = limit.saturating_sub(self.tally.total());
        // A partition that has refused some jobs would refuse the next ones too.
        let Some((at, offsets)) = self.rest.front_mut().filter(|_| limit > 0 && self.tally.refused == 0)
        else {
            return Ok(None);
        };
        let request = JobsRequest {
            group,
            at: at.clone(),
            offsets: offsets.clone(),
            state,
            verb,
            selection,
            limit,
            is_dry_run,
            previewed_at: self.previewed_at,
            ends_leases: self.ends_leases,
        };
        let page = self.admin.ask_about_jobs(request, &mut self.tally).await?;
        let hidden = page.rest.end.max(offsets.start)..offsets.end;
        if !page.rest.is_empty() {
            offsets.start = page.rest.start;
        } else if hidden.is_empty() || state == JobState::Dead {
            offsets.start = offsets.end;
        } else if let Some(patience) = self.patience.checked_sub(TRANSACTION_PAUSE) {
            self.patience = patience;
            *offsets = hidden;
            tokio::time::sleep(TRANSACTION_PAUSE).await;
        } else {
            self.tally.hidden += hidden.end.abs_diff(hidden.start);
            offsets.start = offsets.end;
        }
        self.rest.pop_front_if(|(_, offsets)| offsets.is_empty());
        self.tally.add(page.tally);
        Ok(Some(page.jobs))
    }
}
