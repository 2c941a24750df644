//! The end of a topic's tiering gives up only the records that no replica has on its disk.
//!
//! This module raises the justified log start offset that far. [`super::replicas`] finds a replica that passes it.

use crate::coverage::Path;
use crate::history::History;
use ottla_metadata::Image;

pub fn observe(history: &mut History, before: &Image) {
    for (id, partition) in &mut history.partitions {
        let Some(tier_id) = before.tier_id(id.topic_id) else { continue };
        let Some(assigned) = history.image.partition(*id) else { continue };
        if history.image.tier_id(id.topic_id) == Some(tier_id) {
            continue;
        }
        let tier = &mut partition.tier;
        let manifest = std::mem::take(&mut tier.manifest);
        tier.objects.clear();
        tier.former_ends.insert(tier_id, manifest.end_offset);
        if !manifest.entries.is_empty() {
            history.coverage.count(Path::TieringEnded);
        }
        let local_starts = assigned.replicas.iter().filter_map(|broker| tier.local_starts.get(broker));
        let first_on_disks = local_starts.copied().min().unwrap_or(0);
        tracing::info!(?id, ?tier.local_starts, first_on_disks, "tiering has ended");
        partition.log_start_offset = partition.log_start_offset.max(first_on_disks);
    }
}
