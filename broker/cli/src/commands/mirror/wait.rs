//! Waits until topics are writable, and reports what delays them.

use super::describe::{by_reason, failures};
use super::target::partitions;
use crate::output::{count, note};
use anyhow::{bail, ensure};
use ottla_client::Admin;
use ottla_client::mirror::{MirrorState, MirrorStatus, PartitionStatus};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The responding broker may show the former states for this long.
const METADATA_DELAY: Duration = Duration::from_secs(2);
const MAX_REASONS: usize = 5;

/// Returns the status of `topics`. Fails if one of them can no longer stop by itself.
pub(super) async fn until_stopped(
    admin: &Admin,
    name: &str,
    topics: &[String],
) -> anyhow::Result<MirrorStatus> {
    let mut topics: BTreeSet<_> = topics.iter().collect();
    let (mut last_progress, mut next_report) = (Instant::now(), Instant::now() + Duration::from_secs(1));
    loop {
        let reasons = match admin.mirror(name).await {
            Ok(mut status) => {
                status.topics.retain(|topic| topics.contains(&topic.name));
                ensure!(status.topics.len() == topics.len(), "a topic was deleted meanwhile");
                match partitions(&status).map(|(_, partition)| partition.state).min() {
                    None | Some(MirrorState::Stopped) => return Ok(status),
                    Some(MirrorState::Draining | MirrorState::Stopping) => last_progress = Instant::now(),
                    Some(_) if last_progress.elapsed() < METADATA_DELAY => {}
                    Some(MirrorState::Failed) => {
                        // The drain continues without the topics that the source has deleted.
                        let deleted = status.topics.iter().filter(|topic| topic.is_deleted_at_source());
                        deleted.for_each(|topic| _ = topics.remove(&topic.name));
                        ensure!(
                            (1..status.topics.len()).contains(&topics.len()),
                            failures(&status).join("\n")
                        );
                    }
                    Some(state) => bail!("the promotion was cancelled, and a topic is {state}"),
                }
                status
                    .source_error
                    .iter()
                    .cloned()
                    .chain(by_reason(&status, reason))
                    .take(MAX_REASONS)
                    .collect()
            }
            Err(error) if error.is_retriable() => vec![error.to_string()],
            Err(error) => return Err(error.into()),
        };
        if Instant::now() >= next_report {
            next_report = Instant::now() + REPORT_INTERVAL;
            reasons.iter().for_each(|reason| note!("waiting: {reason}"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn reason(partition: &PartitionStatus) -> Option<String> {
    Some(match (partition.state, &partition.waiting_for, partition.lag()) {
        (MirrorState::Stopped, ..) => return None,
        (_, Some(reason), _) => reason.clone(),
        (MirrorState::Stopping, ..) => "the replicas have not committed the stop".to_owned(),
        (_, _, None) => "the source's end offset is unknown".to_owned(),
        (_, _, Some(0)) => "complete, but the source must be quiet in all partitions".to_owned(),
        (_, _, Some(lag)) => format!("{} to copy", count(lag as usize, "offset")),
    })
}
