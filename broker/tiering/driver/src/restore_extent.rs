//! Decides how far a restore brings each partition back, and what that loses.

use super::manifests::StoredPartition;
use ottla_backup::moment::Moment;
use ottla_bucket::backup::PartitionProgress;
use ottla_controller::restore::Uploads;
use ottla_types::backup::Cut;
use ottla_types::tier::RestoredTopic;
use ottla_types::{LeaderEpoch, TopicId};
use std::collections::BTreeMap;

pub(super) struct Found {
    pub topics: BTreeMap<TopicId, RestoredTopic>,
    pub uploads: Uploads,
    /// Describes each partition with an object that is missing or damaged.
    pub damaged: Vec<String>,
    /// The partitions that would continue before their last uploads.
    pub set_back: Vec<String>,
    /// The other partitions whose manifests lack records of the moment.
    pub incomplete: Vec<String>,
}

impl Found {
    pub fn new(topics: BTreeMap<TopicId, RestoredTopic>, moment: Option<&Moment>) -> Self {
        let objects_of = |moment: &Moment| {
            moment.marks.iter().map(|mark| mark.object.clone()).filter(|name| !name.is_empty()).collect()
        };
        let uploads = Uploads {
            end_offsets: BTreeMap::new(),
            cuts: BTreeMap::new(),
            coordinator_objects: moment.map(objects_of),
            latest_epoch: LeaderEpoch(0),
        };
        Self { topics, uploads, damaged: Vec::new(), set_back: Vec::new(), incomplete: Vec::new() }
    }

    /// The partitions of a topic must come in order. Without a `moment`, all that was uploaded returns.
    pub fn add(
        &mut self,
        report: Option<&PartitionProgress>,
        moment: Option<&Moment>,
        stored: StoredPartition,
    ) {
        let StoredPartition { id, tier_id, manifest, damage } = stored;
        let topic = self.topics.entry(id.topic_id).or_default();
        let name = format!("{}-{}", topic.name, id.partition);
        let is_behind = report.is_some_and(|report| report.shows_lost_manifest(tier_id, &manifest));
        let is_held = moment.is_none_or(|moment| moment.is_held_by(id, &manifest));
        // A partition with objects but no manifest does not continue at all.
        let waits = manifest.number == 0 && damage.is_some();
        if is_behind && !waits {
            self.set_back.push(name);
        } else if !is_held && !waits {
            self.incomplete.push(name);
        }

        let mut offsets = manifest.start_offset..manifest.end_offset;
        if let Some(mut cut) = moment.map(|moment| moment.cut(id)) {
            if !is_held {
                let end_offset = cut.end_offset.min(manifest.end_offset);
                cut = Cut { start_offset: cut.start_offset.min(end_offset), end_offset, ..cut };
            }
            offsets = cut.start_offset.max(offsets.start).min(cut.end_offset)..cut.end_offset;
            self.uploads.cuts.entry(id.topic_id).or_default().push(cut);
        }
        self.uploads.latest_epoch = self.uploads.latest_epoch.max(LeaderEpoch(manifest.author.leader_epoch));
        self.uploads.end_offsets.entry(id.topic_id).or_default().push(offsets.end);

        // The source reports only what it has uploaded, and not what the bucket has kept.
        let is_known = damage.is_none() && !(is_behind && manifest.number == 0);
        let known_end = report.map(|report| report.high_watermark).or(moment.map(|_| 0));
        let lost_offsets =
            known_end.map(|end| end.max(manifest.end_offset).max(offsets.end).abs_diff(offsets.end));
        // The bucket may have lost the manifest on which the report was based.
        let fitting = report.filter(|report| {
            report.tiered_end_offset <= manifest.end_offset && report.author.owner >= manifest.author.owner
        });
        let complete_until = match moment {
            Some(moment) => is_held.then_some(moment.time),
            None => fitting.and_then(|report| report.complete_until),
        };
        let (complete_until, lost_offsets) =
            if is_known { (complete_until, lost_offsets) } else { (None, None) };
        topic.partitions = topic.partitions.max(id.partition as usize + 1);
        topic.offsets += offsets.end.abs_diff(offsets.start);
        topic.bytes += manifest.data_bytes();
        // A figure that is unknown for one partition is unknown for the topic.
        if id.partition == 0 {
            topic.complete_until = complete_until;
            topic.lost_offsets = lost_offsets;
        } else {
            topic.complete_until = topic.complete_until.min(complete_until);
            topic.lost_offsets = topic.lost_offsets.zip(lost_offsets).map(|(earlier, own)| earlier + own);
        }
        self.damaged.extend(damage);
    }
}
