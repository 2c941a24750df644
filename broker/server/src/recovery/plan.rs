//! Plans the metadata log that replaces the one in a survey, and describes the consequences.

use super::survey::{FoundLog, Survey};
use super::{RecoverError, Report, Source};
use bytes::Bytes;
use ottla_metadata::quorum::Recovered;
use ottla_metadata::recovery::{Generation, decode_backup, next_image, pause_cleanup};
use ottla_metadata::{Image, NodeId};
use ottla_node::metadata::recovery::first_image;
use ottla_storage::{Disk, MetaProperties, RecoveredMetadata, names, salvage};
use ottla_types::settings::CLEANUP_PAUSED;
use ottla_types::{DirectoryId, TimestampMs, TopicId, TopicPartition, base64_uuid, random_uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// Skips the controller epochs that the lost voters may have used.
const SKIPPED_TERMS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct Replacement {
    pub log: RecoveredMetadata,
    /// The identities of the directories that have none.
    identities: BTreeMap<PathBuf, MetaProperties>,
    /// The logs that become stray logs, each with its log directory.
    forked_logs: Vec<(PathBuf, TopicPartition)>,
}

impl Replacement {
    fn new(survey: &Survey, cluster_id: &str, report: &mut Report) -> Self {
        let mut identities = BTreeMap::new();
        let dirs: BTreeSet<_> = survey.dirs.iter().chain([&survey.root]).collect();
        for dir in dirs.into_iter().filter(|dir| !survey.directory_ids.contains_key(*dir)) {
            let (node_id, path) = (survey.node_id, dir.join(names::META_PROPERTIES));
            report.steps.push(format!("Write {} for broker {node_id}.", path.display()));
            let meta = MetaProperties {
                cluster_id: cluster_id.to_owned(),
                node_id,
                directory_id: DirectoryId(random_uuid()),
            };
            identities.insert(dir.clone(), meta);
        }
        if survey.has_metadata() || survey.metadata.damage.is_some() {
            let path = survey.root.join(names::METADATA_DIR);
            report.steps.push(format!("Keep the present metadata log as {}.<time>.old.", path.display()));
        }
        Self { identities, ..Self::default() }
    }

    /// Makes the changes that must precede the replacement of the log.
    pub fn prepare(&self, disk: &dyn Disk) -> Result<(), RecoverError> {
        for (dir, meta) in &self.identities {
            disk.create_dir_all(dir).map_err(RecoverError::io(dir))?;
            // Otherwise the cluster would wait for the former directory, in which it has placed these logs.
            let marker = dir.join(names::NEW_IDENTITY);
            if !ottla_storage::stored::exists(disk, &marker)? {
                disk.create(&marker).map_err(RecoverError::io(&marker))?;
            }
            meta.write(disk, dir)?;
        }
        for (dir, partition) in &self.forked_logs {
            salvage::set_aside(disk, dir, partition)?;
        }
        Ok(())
    }
}

pub(super) fn rejoin(survey: &Survey, report: &mut Report) -> Result<Replacement, RecoverError> {
    if !survey.has_peers {
        return Err(RecoverError::NoPeers);
    }
    let mut replacement =
        Replacement::new(survey, survey.cluster_id.as_ref().ok_or(RecoverError::UnknownCluster)?, report);
    report.steps.push("Copy the metadata from the running cluster at the next start.".to_owned());
    // Replication compares logs by leader epoch, and would join those of two histories.
    let is_replicated = |log: &&FoundLog| {
        survey.metadata.image.partition_by_name(&log.partition).is_some_and(|known| known.replicas.len() > 1)
    };
    for log in survey.logs.iter().filter(|_| survey.notes.is_forked).filter(is_replicated) {
        report
            .steps
            .push(format!("Keep {} as a stray log, and copy it again from its leader.", log.partition));
        replacement.forked_logs.push((log.dir.clone(), log.partition.clone()));
    }
    if survey.notes.is_forked {
        report.warnings.push(
            "topics that the running cluster lacks will not be served; if its controllers started empty, see \
             \"All controllers are lost\" in docs/troubleshoot/recovery.md instead".to_owned(),
        );
    }
    Ok(replacement)
}

pub(super) fn new_quorum(
    survey: &Survey,
    backup: Option<&Bytes>,
    now: TimestampMs,
    report: &mut Report,
) -> Result<Replacement, RecoverError> {
    let source = choose_source(survey, backup, report)?;
    if let Some(ours) = survey.cluster_id.clone().filter(|ours| ours != source.cluster_id()) {
        return Err(RecoverError::OtherCluster { backup: source.cluster_id().to_owned(), ours });
    }
    let generation = survey
        .generation()
        .max(Generation::of_offset(source.offset()))
        .next()
        .ok_or(RecoverError::LastGeneration)?;
    let replaced = replaced_topics(survey, &source, report);
    let mut image = next_image(&source, &replaced, generation, now)?;
    describe_partitions(survey, &source, &image, report);
    // Topics that are rebuilt from their logs have settings under which nothing expires.
    if report.source != Source::PartitionLogs {
        pause_cleanup(&mut image, source.brokers().keys().copied())?;
        report.steps.push(format!(
            "Pause retention and compaction. Check the topics' settings, and then run \
             `ottla config delete brokers {CLEANUP_PAUSED}`."
        ));
    }

    let mut replacement = Replacement::new(survey, source.cluster_id(), report);
    let known = survey.directory_ids.get(&survey.root).copied();
    let node = NodeId::new(
        survey.node_id,
        known.unwrap_or_else(|| replacement.identities[&survey.root].directory_id),
    );
    let term = (survey.metadata.term + SKIPPED_TERMS).max(generation.0 * SKIPPED_TERMS);
    let log = Recovered::sole_voter(node, image.to_snapshot(), image.offset(), term, rand::random());
    replacement.log.hard_state = log.hard_state;
    replacement.log.snapshot = log.snapshot.map(|snapshot| (snapshot.index, snapshot.term, snapshot.bytes));
    report.steps.extend([
        format!("Make broker {} the only voter. The other brokers join it when they start.", survey.node_id),
        format!(
            "Continue at leader epoch {} and producer id {}, or above.",
            generation.first_leader_epoch(),
            image.next_producer_id()
        ),
        "Elect the longest log of each partition, even one that was out of sync, among the brokers that start \
         within ottla.unclean.recovery.timeout.ms.".to_owned(),
    ]);
    if survey.notes.is_forked {
        report.warnings.push(
            "other brokers have run with another history, so their logs cannot be compared with these; keep their \
             directories elsewhere, and start them from their snapshots again".to_owned(),
        );
    }
    Ok(replacement)
}

fn choose_source(
    survey: &Survey,
    backup: Option<&Bytes>,
    report: &mut Report,
) -> Result<Image, RecoverError> {
    if let Some(backup) = backup {
        let image = decode_backup(backup)?;
        report.source = Source::Backup;
        report
            .steps
            .push(format!("Restore the metadata of the backup, which ends at offset {}.", image.offset()));
        if survey.metadata.image.offset() > image.offset() {
            report.warnings.push(
                "the metadata log is newer than the backup; without --from-backup it is used instead"
                    .to_owned(),
            );
        }
        report.warnings.push("users, ACLs and settings return to those of the backup".to_owned());
        return Ok(image);
    }
    if survey.has_metadata() {
        if survey.metadata.image.brokers().len() > 1 {
            report.warnings.push(
                "changes of topics, settings, users and ACLs that this broker has missed are undone"
                    .to_owned(),
            );
        }
        return Ok(survey.metadata.image.clone());
    }
    report.warnings.push(
        "there is no metadata, so users, ACLs, quotas and settings are lost; prefer a broker with a metadata log, or --from-backup".to_owned(),
    );
    report.warnings.extend(survey.former_metadata.iter().map(|path| {
        format!(
            "{} is an earlier metadata log; to use it, put it in place of {}",
            path.display(),
            names::METADATA_DIR
        )
    }));
    Ok(first_image(&survey.cluster_id.clone().unwrap_or_else(|| base64_uuid(random_uuid()))))
}

/// The topics of `source` that were deleted and created again later, as the ids in their logs show.
fn replaced_topics(survey: &Survey, source: &Image, report: &mut Report) -> BTreeSet<TopicId> {
    let found: BTreeSet<TopicId> = survey.logs.iter().filter_map(|log| log.topic_id).collect();
    let mut replaced = BTreeSet::new();
    for log in survey.logs.iter().filter(|log| log.topic_id.is_some_and(|id| !source.was_deleted(id))) {
        let name = &log.partition.topic;
        if source.topic_id(name).is_some_and(|known| !found.contains(&known) && replaced.insert(known)) {
            report.steps.push(format!("Replace topic {name} with the newer one that the logs belong to."));
        }
    }
    replaced
}

fn describe_partitions(survey: &Survey, source: &Image, image: &Image, report: &mut Report) {
    let current = survey.logs.iter().filter(|log| !log.topic_id.is_some_and(|id| source.was_deleted(id)));
    let mut held: BTreeSet<&TopicPartition> = current.map(|log| &log.partition).collect();
    for topic in image.topic_ids().values().filter_map(|id| source.topic(*id)) {
        for (index, partition) in (0..).zip(&topic.partitions) {
            let name = TopicPartition::new(&*topic.name, index);
            let complete = [&partition.isr[..], &partition.elr, &partition.last_known_elr].concat();
            if !held.remove(&name) {
                report.without_copy.push(name.to_string());
            } else if !source.brokers().is_empty() && !complete.contains(&survey.node_id) {
                // Without brokers, the metadata is that of a recovery, which has cleared the ISRs.
                report.out_of_sync.push(name.to_string());
            }
        }
    }
    report.adopted.extend(held.iter().map(ToString::to_string));
    report.partitions_without_copy = report.without_copy.len();
    report.partitions_out_of_sync = report.out_of_sync.len();
}
