//! Completes the alignments and stops of the partitions that this broker leads. It never needs the source.

use super::Dependencies;
use super::reports::{Question, gather};
use ottla_controller::{MirrorCommand, PartitionEvent, PartitionReport};
use ottla_metadata::{Image, Mirrored};
use ottla_types::BrokerId;
use ottla_types::backoff::Backoff;
use ottla_types::mirror::MirrorState;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The pauses while a stop awaits its replicas double between these two.
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_millis(200);
const COMPACTION_QUESTIONS: u32 = 3;
pub(super) const REPORTS_PER_REQUEST: usize = 1_000;

/// The partitions of a mirror that `broker` leads.
pub(super) fn led_by(image: &Image, mirror: &str, broker: BrokerId) -> Vec<Mirrored> {
    let all = image.topics_of_mirror(mirror).into_iter().flat_map(|(_, topic)| topic.mirrored());
    all.filter(|it| image.partition(it.partition.id()).is_some_and(|it| it.leader == broker)).collect()
}

pub(super) async fn run(broker: Arc<Dependencies>, mirror: String) {
    let mut published = broker.metadata.watch_published();
    let mut pauses = Backoff::new(MIN_PAUSE, MAX_PAUSE);
    loop {
        let mut pending = led_by(&broker.metadata.image(), &mirror, broker.config.node_id);
        pending.retain(|it| matches!(it.state(), MirrorState::LogAlignment | MirrorState::Stopping));
        if pending.is_empty() {
            pauses.reset();
            _ = published.changed().await;
        } else {
            let (replicas, now) = (broker.replicas.clone(), broker.clock.now());
            let advance = move || {
                let led = pending.iter().filter_map(|it| replicas.get(it.partition.id()));
                led.filter_map(|replica| replica.advance_mirror(now)).collect()
            };
            let mut reports: Vec<_> = ottla_runtime::spawn_blocking(advance).await.unwrap_or_default();
            note_uncompacted(&broker, &mirror, &mut reports).await;
            for chunk in reports.chunks(REPORTS_PER_REQUEST) {
                // The next round repeats what was not recorded.
                _ = broker.submit(&mirror, MirrorCommand::Report(chunk.to_vec())).await;
            }
        }
        tokio::time::sleep(pauses.next_delay()).await;
    }
}

/// Lets a compacted partition keep its shared records if every replica shows that the others have replaced none.
async fn note_uncompacted(broker: &Dependencies, mirror: &str, reports: &mut [PartitionReport]) {
    // Some replicas may not have learnt of the alignment yet.
    for attempt in 0..COMPACTION_QUESTIONS {
        let image = broker.metadata.image();
        let is_open = |report: &PartitionReport| {
            matches!(report.event, PartitionEvent::Compared { shared, end, is_uncompacted: false } if shared < end)
                && image.mirrored(report.id).is_some_and(|it| it.topic.tombstone_retention_ms.is_some())
        };
        let asked: Vec<_> = reports.iter().filter(|report| is_open(report)).map(|report| report.id).collect();
        // A broker of 0.5.0 does not know the question.
        if asked.is_empty() || !image.supports_backups() {
            return;
        }
        tokio::time::sleep(MAX_PAUSE * attempt).await;
        let own = broker.report_on_compaction(&asked);
        let answers = gather(broker, mirror, Some(Question::Compaction(asked)), own).await.compacted_ends;
        let ends: BTreeMap<_, _> =
            answers.into_iter().map(|(id, replica, end)| ((id, replica), end)).collect();
        for report in reports.iter_mut() {
            if let PartitionEvent::Compared { shared, is_uncompacted, .. } = &mut report.event
                && let Some(partition) = image.partition(report.id)
            {
                let is_whole =
                    |replica: &BrokerId| ends.get(&(report.id, *replica)).is_some_and(|end| end <= shared);
                *is_uncompacted |= partition.replicas.iter().all(is_whole);
            }
        }
    }
}
