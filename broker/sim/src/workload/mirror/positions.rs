//! A group and a queue whose positions change at the source just before a promotion, in either direction.

use super::link::Link;
use crate::coverage::Path;
use crate::invariants::mirrors::ledger::is_marker;
use crate::workload::session::sleep_ms;
use ottla_client::ClientError;
use ottla_types::{Offset, TopicPartition};
use rand::random_range;
use std::collections::BTreeMap;

const GROUP: &str = "rewound";
const QUEUE: &str = "jobs";

impl Link {
    fn first_partition(&self) -> TopicPartition {
        TopicPartition::new(self.topic, 0)
    }

    /// Gives both new positions at the source, and returns that of the first partition.
    pub async fn reposition(&self) -> Offset {
        let chosen = self.map(|copy, source| {
            let shared_start = copy.log_start_offset.max(source.log_start_offset);
            (source.end() - random_range(0..20)).max(shared_start).min(source.end())
        });
        let partitions = (0..).map(|index| TopicPartition::new(self.topic, index));
        let offsets: BTreeMap<_, _> = partitions.zip(chosen.iter().copied()).collect();
        let work = async {
            loop {
                let admin = self.stage.admin(self.site.other()).await;
                if admin.commit_group_offsets(GROUP, &offsets).await.is_ok()
                    && admin.alter_share_group_offsets(QUEUE, &offsets).await.is_ok()
                {
                    return;
                }
                sleep_ms(100).await;
            }
        };
        self.stage.step("new positions at the source", work).await;
        chosen[0]
    }

    /// The source must be out of reach, so that only what was copied before the stop counts.
    pub async fn await_positions(&self, expected: Offset) {
        let work = async {
            while !self.has_positions(expected).await {
                sleep_ms(100).await;
            }
        };
        self.stage.step(&format!("the positions {expected} at {:?}", self.site), work).await;
        self.stage.count(Path::MirrorMovedPositions);
    }

    /// A queue passes transaction markers without a worker, because they are not jobs.
    async fn has_positions(&self, expected: Offset) -> bool {
        let Ok([Some(group), Some(queue)]) = self.positions().await else { return false };
        if group != expected || queue < expected {
            return false;
        }
        let skips_only_markers = self.map(|copy, _| {
            queue <= copy.end().max(expected)
                && copy.committed.range(expected..queue).all(|(_, record)| is_marker(record))
        });
        skips_only_markers[0]
    }

    async fn positions(&self) -> Result<[Option<Offset>; 2], ClientError> {
        let admin = self.stage.admin(self.site).await;
        let group = admin.group_offsets(GROUP).await?.remove(&self.first_partition());
        let queue = admin.share_group_offsets(QUEUE).await?.remove(&self.first_partition());
        tracing::info!(?group, ?queue, "positions");
        Ok([group.map(|committed| committed.offset), queue.and_then(|found| found.ok()?.start_offset)])
    }
}
