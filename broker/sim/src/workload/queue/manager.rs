//! An administrator who retries, discards, runs, cancels and purges jobs while the workers run.

use super::GROUP;
use crate::history::SharedHistory;
use crate::network::address;
use crate::scenario::{Scenario, is_before_recovery};
use crate::workload::session::{client_options, sleep_ms};
use ottla_client::{Admin, Client, ClientError, JobQuery};
use ottla_types::jobs::{JobId, JobState, Verb};
use ottla_types::{TopicIdPartition, TopicPartition};
use rand::{random_bool, random_range};

pub async fn run(scenario: Scenario, history: SharedHistory) {
    let may_purge = random_bool(0.2);
    while is_before_recovery() {
        let bootstrap = address(random_range(1..=scenario.shape.brokers)).to_string();
        if let Ok(client) = Client::connect(&bootstrap, client_options()).await {
            let result = act(&Admin::new(client), &history, may_purge).await;
            tracing::debug!(?result, "managed the queue");
        }
        sleep_ms(random_range(100..1_500)).await;
    }
}

async fn act(admin: &Admin, history: &SharedHistory, may_purge: bool) -> Result<(), ClientError> {
    let (state, verb) = match random_range(0..20) {
        0 if may_purge => (JobState::Due, Verb::Purge),
        0..11 => (JobState::Dead, Verb::Retry),
        11..13 => (JobState::Dead, Verb::Discard),
        13..17 => (JobState::Delayed, Verb::Retry),
        _ => (JobState::Delayed, Verb::Discard),
    };
    let mut query = JobQuery::of_all(GROUP, state, verb);
    if state == JobState::Delayed || state == JobState::Dead && random_bool(0.5) {
        let mut list =
            admin.jobs(JobQuery { limit: 20, ..JobQuery::of_all(GROUP, state, Verb::List) }).await?;
        while let Some(jobs) = list.advance().await? {
            query.selection.ids.extend(jobs.into_iter().map(|job| job.id).filter(|_| random_bool(0.3)));
        }
        if query.selection.ids.is_empty() {
            return Ok(());
        }
    }
    let mut pass = admin.jobs(query).await?;
    {
        let history = &mut history.lock();
        let topic_id =
            pass.rest.front().and_then(|(at, _)| history.image.topic_id(&at.topic)).unwrap_or_default();
        let id_of = |at: &TopicPartition| TopicIdPartition { topic_id, partition: at.partition };
        for (at, offsets) in pass.rest.iter().filter(|_| verb == Verb::Purge) {
            let managed = &mut history.partition(id_of(at)).queue.managed;
            managed.purged_end = managed.purged_end.max(offsets.end);
        }
        for JobId { at, offset } in pass.query.selection.ids.iter().filter(|_| state == JobState::Delayed) {
            let managed = &mut history.partition(id_of(at)).queue.managed;
            if verb == Verb::Retry { &mut managed.hastened } else { &mut managed.cancelled }.insert(*offset);
        }
    }
    while pass.advance().await?.is_some() {}
    Ok(())
}
