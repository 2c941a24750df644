//! Completes the alignments and stops of the partitions that this broker leads. It never needs the source.

use super::Dependencies;
use ottla_controller::MirrorCommand;
use ottla_metadata::{Image, Mirrored};
use ottla_types::BrokerId;
use ottla_types::backoff::Backoff;
use ottla_types::mirror::MirrorState;
use std::sync::Arc;
use std::time::Duration;

/// The pauses while a stop awaits its replicas double between these two.
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_millis(200);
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
            let reports: Vec<_> = ottla_runtime::spawn_blocking(advance).await.unwrap_or_default();
            for chunk in reports.chunks(REPORTS_PER_REQUEST) {
                // The next round repeats what was not recorded.
                _ = broker.submit(&mirror, MirrorCommand::Report(chunk.to_vec())).await;
            }
        }
        tokio::time::sleep(pauses.next_delay()).await;
    }
}
