//! Reads the metadata from a log or a backup, and derives the first image of the next generation.

use super::{Generation, producer_id_after};
use crate::quorum::Recovered;
use crate::record::{
    Config, Kind, MirrorFailure, MirrorPartition, Partition, ProducerIds, RemoveTopic, topic_id_bytes,
};
use crate::{ConfigResource, DecodeError, Image, ImageDelta, ReplayError};
use bytes::Bytes;
use ottla_records::crc32c_parts;
use ottla_types::mirror::{FailureCause, StopReason};
use ottla_types::settings::CLEANUP_PAUSED;
use ottla_types::{BrokerId, TimestampMs, TopicId};
use std::collections::BTreeSet;

/// A backup is this line, a CRC-32C of the rest, and a snapshot of the image.
const BACKUP_HEADER: &[u8] = b"ottla metadata backup 1\n";

/// A file that cannot be restored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    #[error("the file was not written by `ottla cluster backup`")]
    Format,
    #[error("the backup is truncated or damaged: its checksum does not match")]
    Checksum,
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

#[must_use]
pub fn encode_backup(image: &Image) -> Vec<u8> {
    let snapshot = image.to_snapshot();
    [BACKUP_HEADER, &crc32c_parts(&[&snapshot]).to_be_bytes(), &snapshot].concat()
}

pub fn decode_backup(file: &Bytes) -> Result<Image, BackupError> {
    let body = file.strip_prefix(BACKUP_HEADER).ok_or(BackupError::Format)?;
    match body.split_first_chunk() {
        Some((crc, snapshot)) if !snapshot.is_empty() && *crc == crc32c_parts(&[snapshot]).to_be_bytes() => {
            Ok(Image::from_snapshot(file.slice_ref(snapshot))?)
        }
        _ => Err(BackupError::Checksum),
    }
}

/// The metadata at the end of a log.
#[derive(Debug, Default)]
pub struct Replayed {
    pub image: Image,
    /// The term of the last entry in the image.
    pub term: u64,
    /// The reason why replay stopped early.
    pub damage: Option<String>,
}

/// Replays a log up to its first invalid entry. Entries that are not known to be committed are included, because
/// other voters may have committed them.
#[must_use]
pub fn replay(log: &Recovered) -> Replayed {
    let mut replayed = Replayed::default();
    replayed.damage = replay_into(&mut replayed, log).err().map(|error| error.to_string());
    replayed
}

fn replay_into(replayed: &mut Replayed, log: &Recovered) -> Result<(), Box<dyn std::error::Error>> {
    let Some(((index, _, data), snapshot)) = log.image()?.zip(log.snapshot.as_ref()) else { return Ok(()) };
    (replayed.image, replayed.term) = (Image::from_snapshot(data)?, snapshot.term);
    replayed.image.set_offset(index);
    for entry in log.entries.iter().filter(|entry| entry.index > index) {
        let records = entry.data()?.map(crate::decode).transpose()?.unwrap_or_default();
        let mut next = replayed.image.clone();
        next.apply(&records, entry.index, &mut ImageDelta::default())?;
        (replayed.image, replayed.term) = (next, entry.term);
    }
    Ok(())
}

/// Returns `source` without brokers, permits, planned moves and leaders, and with the counters of `generation`. The
/// `replaced` topics are left out but do not count as deleted, so their logs are kept as stray logs.
pub fn next_image(
    source: &Image,
    replaced: &BTreeSet<TopicId>,
    generation: Generation,
    now: TimestampMs,
) -> Result<Image, ReplayError> {
    let mut kept = source.clone();
    for id in replaced {
        kept.replay(&RemoveTopic { topic_id: topic_id_bytes(*id) }.into())?;
    }
    // Of two recoveries within a few hours, the later one usually gets the higher epochs.
    let first_epoch = generation.starting_leader_epoch(now.unsigned_abs() / 100).0;
    let mut image = source.deletions_only();
    for mut record in kept.to_records() {
        match &mut record.kind {
            Some(Kind::RegisterBroker(_) | Kind::VotePreference(_) | Kind::GrantPermit(_)) => continue,
            Some(Kind::MovePlan(_) | Kind::MoveChange(_) | Kind::IntendedReplicas(_)) => continue,
            Some(Kind::TopicTier(tier)) if replaced.iter().any(|id| tier.topic_id == topic_id_bytes(*id)) => {
                continue;
            }
            Some(Kind::Partitions(topic)) => {
                topic.partitions.iter_mut().for_each(|it| reset(it, first_epoch))
            }
            Some(Kind::MirrorPartition(partition))
                if kept.mirrored(partition.id()).is_some_and(|it| !it.topic.has_ended()) =>
            {
                suspend(partition)
            }
            // The lost metadata may have turned the drill into a failover.
            Some(Kind::MirrorTopic(topic)) if topic.is_in_drill() => {
                topic.stop_reason_code = StopReason::Kept as i32;
                topic.is_compaction_held = false;
            }
            _ => {}
        }
        image.replay(&record)?;
    }
    let next_producer_id = producer_id_after(source.next_producer_id(), now).0;
    image.replay(&ProducerIds { broker_id: -1, broker_epoch: -1, next_producer_id }.into())?;
    image.set_offset(generation.first_offset());
    Ok(image)
}

/// Suspends retention and compaction on all brokers, whose settings may have been relaxed since `image`.
pub fn pause_cleanup(image: &mut Image, brokers: impl Iterator<Item = BrokerId>) -> Result<(), ReplayError> {
    let overrides = brokers.map(|id| (ConfigResource::broker(id), None));
    for (resource, value) in overrides.chain([(ConfigResource::all_brokers(), Some(true.to_string()))]) {
        let (resource_type, key) = (resource.kind.id(), CLEANUP_PAUSED.to_owned());
        image.replay(&Config { resource_type, resource_name: resource.name, key, value }.into())?;
    }
    Ok(())
}

fn reset(partition: &mut Partition, first_epoch: i32) {
    // Only replicas that are still being copied remain marked, which bars them from the election.
    partition.adding.retain(|id| !partition.isr.contains(id));
    partition.leader = BrokerId::NONE.0;
    partition.leader_epoch = first_epoch.max(partition.leader_epoch.saturating_add(1));
    partition.partition_epoch = first_epoch.max(partition.partition_epoch.saturating_add(1));
    partition.recovering = false;
    for members in [&mut partition.isr, &mut partition.elr, &mut partition.last_known_elr] {
        members.clear();
    }
}

/// The lost metadata may have made the topic writable, and a mirror would take its new records for a divergence.
fn suspend(partition: &mut MirrorPartition) {
    let message =
        "the metadata was recovered, and may lack a promotion or a failover of this topic".to_owned();
    partition.failure =
        Some(MirrorFailure { cause: FailureCause::Restored as i32, message, truncate_to: None });
    partition.may_truncate = false;
}
