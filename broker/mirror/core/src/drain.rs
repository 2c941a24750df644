//! Decides when the topics of a promotion are complete.

use ottla_metadata::{Image, MirrorTopicImage};
use ottla_types::mirror::PartitionStatus;
use ottla_types::{ErrorCode, Offset, TopicIdPartition};
use std::collections::BTreeMap;

/// The leader must have heard from the source this recently, in a session that it has validated.
const MAX_SOURCE_AGE_MS: u64 = 3_000;

/// The topics that still drain in a promotion.
#[must_use]
pub fn draining(image: &Image, promotion: u64) -> Vec<MirrorTopicImage> {
    let topics = image.mirror_topics().map(|(_, topic)| topic);
    topics.filter(|it| it.record.promotion == Some(promotion) && !it.record.has_ended()).cloned().collect()
}

/// A number that changes with any partition of `topics`, or `None` while one has failed or is doubted.
#[must_use]
pub fn drain_version(topics: &[MirrorTopicImage]) -> Option<u64> {
    let partitions = topics.iter().flat_map(MirrorTopicImage::mirrored);
    partitions
        .map(|it| {
            (it.state().is_copying() && it.partition.doubted_below == 0).then_some(it.partition.version + 1)
        })
        .sum()
}

/// The last stable offset must have been read first.
#[derive(Debug, Clone, Copy)]
pub struct SourceEnd {
    pub last_stable_offset: Offset,
    pub high_watermark: Offset,
}

/// One promotion. A new supervisor begins its quiet period again.
#[derive(Debug, Default)]
pub struct Drain {
    /// Each high watermark of the source, and the monotonic time at which it was first seen.
    ends: BTreeMap<TopicIdPartition, (Offset, u64)>,
}

impl Drain {
    /// Returns what the partition waits for. `read_ms` spans the requests that yielded `source`.
    pub fn obstacle(
        &mut self,
        id: TopicIdPartition,
        source: Result<SourceEnd, ErrorCode>,
        leader: Option<&PartitionStatus>,
        read_ms: &std::ops::Range<u64>,
        quiet_period_ms: u64,
    ) -> Option<String> {
        let SourceEnd { last_stable_offset, high_watermark: end } = match source {
            Ok(source) => source,
            Err(code) => return Some(format!("the source's end offset ({code})")),
        };
        let seen = self.ends.entry(id).or_insert((end, read_ms.end));
        if seen.0 != end {
            *seen = (end, read_ms.end);
            return Some("the producers at the source to stop".to_owned());
        }
        let is_complete = leader.is_some_and(|it| {
            let is_current =
                it.waiting_for.is_none() && it.source_age_ms.is_some_and(|age| age <= MAX_SOURCE_AGE_MS);
            is_current && it.end_offset == Some(end) && it.source_end_offset == Some(end)
        });
        ottla_types::fail_point!("mirror-promotes-with-lag", let is_complete = true);
        if last_stable_offset < end {
            Some(format!("the open transaction at offset {last_stable_offset} of the source"))
        } else if !is_complete {
            Some(format!("the copy to reach offset {end}"))
        } else {
            (read_ms.start.saturating_sub(seen.1) < quiet_period_ms).then(|| "the quiet period".to_owned())
        }
    }
}
