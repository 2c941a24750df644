//! Finds the records that a writable topic shares with a source's topic of the same name.

use crate::SharedHistory;
use ottla_metadata::{Image, TopicImage};
use ottla_types::TopicId;
use ottla_types::mirror::{ExistingTopics, StopPoint, TopicOrigin};

/// `theirs` is the origin of the source's topic. `None` means that the local topic stays as it is.
/// After a reversal, `starts` is empty until the caller has read them from the source.
#[must_use]
pub fn shared_history(
    image: &Image,
    local: &TopicImage,
    source_cluster_id: &str,
    source_topic_id: TopicId,
    theirs: Option<&TopicOrigin>,
    existing: ExistingTopics,
) -> Option<SharedHistory> {
    let ours = image.mirror_topic(local.id);
    let (generation, stopped_ms) = ours.map_or((0, 0), |it| (it.record.generation, it.record.stopped_ms));
    let ours = ours.filter(|it| {
        it.record.source_cluster_id == source_cluster_id && it.record.may_have_source(source_topic_id)
    });
    let theirs =
        theirs.filter(|it| it.source_cluster_id == image.cluster_id() && it.source_topic_id == local.id);
    let (topic_id, may_truncate) = (local.id, existing == ExistingTopics::Truncate);
    match (theirs.filter(|it| ours.is_none() || it.generation > generation), ours) {
        _ if existing == ExistingTopics::Keep => None,
        (Some(theirs), _) => {
            let (generation, ends) = (theirs.generation.saturating_add(1), theirs.stops.clone()?);
            Some(SharedHistory {
                topic_id,
                stopped_ms,
                generation,
                ends,
                starts: Vec::new(),
                until_ms: theirs.stopped_ms,
                may_truncate,
                consented_ends: Vec::new(),
            })
        }
        (None, Some(ours)) if may_truncate => {
            let stops = ours.origin(&local.name).stops?;
            let ends = stops.into_iter().map(|stop| StopPoint { source_epoch: -1, ..stop }).collect();
            let until_ms = ours.partitions.values().map(|it| it.complete_ms).min()?;
            let starts = ours.partitions.values().map(|it| it.kept_below).collect();
            Some(SharedHistory {
                topic_id,
                stopped_ms,
                generation,
                ends,
                starts,
                until_ms,
                may_truncate,
                consented_ends: Vec::new(),
            })
        }
        _ => None,
    }
}
