//! Reads from the bucket what a restore would bring back. This changes nothing.

use super::manifests::{StoredPartition, load_manifests, untiered_folders};
use super::{Tier, blocking};
use futures::{StreamExt, TryStreamExt, stream};
use ottla_bucket::backup::{CoordinatorBackup, MetadataBackup, PartitionProgress, Progress, Subject};
use ottla_bucket::manifest::Manifest;
use ottla_bucket::{Bucket, TierError, names};
use ottla_controller::TierCommand;
use ottla_controller::restore::{self, COORDINATOR_TOPICS, KeptRetention, Steps, Uploads};
use ottla_metadata::Image;
use ottla_metadata::diagnostics::Examples;
use ottla_metadata::record::RestoreStage;
use ottla_types::tier::{RestorePlan, RestoredTopic, is_name};
use ottla_types::{BrokerId, LeaderEpoch, OFFSETS_TOPIC, TopicId, TopicIdPartition, Uuid, is_internal_topic};
use std::collections::{BTreeMap, BTreeSet};

const CONCURRENT_BACKUPS: usize = 4;
/// A bucket with more folders is not searched for clusters.
const MAX_ROOTS: usize = 100;

type Reports = BTreeMap<TopicIdPartition, PartitionProgress>;

pub(super) struct PlannedRestore {
    pub plan: RestorePlan,
    pub commands: Vec<TierCommand>,
    /// Describes the partitions that would continue before their last uploads, if there are any.
    pub setback: Option<String>,
    /// The brokers of the source.
    pub brokers: Vec<BrokerId>,
    pub answers_roll_calls: bool,
}

impl Tier {
    pub(super) async fn find_root(&self, source: Option<String>) -> Result<String, TierError> {
        let image = self.broker.metadata.image();
        match source {
            Some(root) if is_name(&root) => return Ok(root),
            Some(_) => return Err(TierError::unavailable("the source must be the id of a cluster")),
            None if image.restore_stage() != RestoreStage::Never => {
                return Ok(image.bucket_root().to_owned());
            }
            None => {}
        }
        let folders = self.bucket.folders("").await?;
        if folders.len() > MAX_ROOTS {
            return Err(TierError::unavailable("the bucket has too many folders to search; name the source"));
        }
        let mut roots = Vec::new();
        for folder in folders {
            if Subject::metadata(&folder).latest(&*self.bucket).await?.is_some() {
                roots.push(folder);
            }
        }
        match roots.as_slice() {
            [only] => Ok(only.clone()),
            [] => Err(TierError::unavailable("the bucket has no backup of a cluster; check ottla.tier.url")),
            _ => Err(TierError::Unavailable(format!(
                "the bucket has several clusters, so name the source: {}",
                roots.join(", ")
            ))),
        }
    }

    pub(super) async fn plan_restore(&self, root: &str) -> Result<PlannedRestore, TierError> {
        let stored =
            Subject::metadata(root).load_latest(&*self.bucket, 2 * self.settings.backup_bytes).await?;
        let stored: MetadataBackup = stored.ok_or_else(|| {
            TierError::Unavailable(format!(
                "the bucket has no backup of cluster {root}; leave out the source to search the bucket, because a \
                 restored cluster keeps the folder of the first one"
            ))
        })?;
        let backup = blocking(move || {
            Image::from_snapshot(stored.image).map_err(|error| TierError::Damaged(error.to_string()))
        })
        .await?;
        // A report vouches only for the manifests that are read after it.
        let reports = self.read_reports(root, &stored.brokers).await?;

        let target = self.broker.metadata.image();
        let file = &self.broker.config.static_settings;
        let retention = KeptRetention::new(&backup, &stored.default_retention, &target, file);
        let mut topics = describe_topics(&backup, &retention);
        let mut uploads = Uploads { end_offsets: BTreeMap::new(), latest_epoch: LeaderEpoch(0) };
        let mut damaged = Vec::new();
        let mut set_back = Vec::new();
        let mut manifests = load_manifests(self.bucket.clone(), root, &backup);
        while let Some(StoredPartition { id, tier_id, manifest, damage }) = manifests.try_next().await? {
            uploads.latest_epoch = uploads.latest_epoch.max(LeaderEpoch(manifest.author.leader_epoch));
            uploads.end_offsets.entry(id.topic_id).or_default().push(manifest.end_offset);
            let topic = topics.entry(id.topic_id).or_default();
            let report = reports.get(&id);
            let is_behind = report.is_some_and(|report| report.shows_lost_manifest(tier_id, &manifest));
            // A partition with objects but no manifest does not continue at all.
            let waits = manifest.number == 0 && damage.is_some();
            if is_behind && !waits {
                set_back.push(format!("{}-{}", topic.name, id.partition));
            }
            // The source reports only what it has uploaded, and not what the bucket has kept.
            let has_lost_folder = is_behind && manifest.number == 0;
            add_partition(
                topic,
                id.partition,
                &manifest,
                report.filter(|_| damage.is_none() && !has_lost_folder),
            );
            damaged.extend(damage);
        }

        let now = self.broker.clock.wall_ms();
        let steps =
            Steps::plan(root, &backup, &target, &retention, uploads, now).map_err(TierError::Unavailable)?;
        let mut plan = RestorePlan {
            source: root.to_owned(),
            metadata_time: stored.taken_at,
            topics: topics.into_values().collect(),
            acls: backup.acls().len(),
            groups: self.count_groups(root, &backup).await?,
            warnings: [stored.omissions, steps.warnings].concat(),
        };
        plan.topics.sort_by(|a, b| a.name.cmp(&b.name));
        if !damaged.is_empty() {
            let examples: Examples = damaged.into_iter().collect();
            plan.warnings.push(format!("The bucket has lost records: {examples}."));
        }
        let setback = (!set_back.is_empty()).then(|| {
            let examples: Examples = set_back.into_iter().collect();
            format!(
                "The bucket has lost the latest manifests of {examples}. Put them back before the restore."
            )
        });
        plan.warnings.extend(setback.clone());
        plan.warnings.extend(self.describe_unknown_folders(root, &backup).await?);
        Ok(PlannedRestore {
            plan,
            commands: steps.commands,
            setback,
            brokers: stored.brokers.into_iter().map(BrokerId).collect(),
            answers_roll_calls: stored.answers_roll_calls,
        })
    }

    async fn describe_unknown_folders(
        &self,
        root: &str,
        backup: &Image,
    ) -> Result<Option<String>, TierError> {
        let mut unknown = untiered_folders(&*self.bucket, root, backup).await?;
        for (topic, tier_id) in backup.retired_tiers() {
            unknown.remove(&names::topic_folder(root, *topic, *tier_id));
        }
        if unknown.is_empty() {
            return Ok(None);
        }
        let examples: Examples = unknown.into_iter().collect();
        Ok(Some(format!(
            "The backup knows no topic for these folders, which are neither restored nor deleted: {examples}."
        )))
    }

    /// The report of each partition's latest leader.
    async fn read_reports(&self, root: &str, brokers: &[i32]) -> Result<Reports, TierError> {
        let mut reports = Reports::new();
        for broker in brokers {
            let progress: Progress = match Subject::progress(root, BrokerId(*broker))
                .load_latest(&*self.bucket, self.settings.backup_bytes)
                .await
            {
                // The plan then says that the loss is unknown.
                Err(TierError::Damaged(_)) => continue,
                loaded => loaded?.unwrap_or_default(),
            };
            for report in progress.partitions {
                let Ok(uuid) = Uuid::from_slice(&report.topic_id) else { continue };
                let id = TopicIdPartition { topic_id: TopicId(uuid), partition: report.partition };
                if reports.get(&id).is_none_or(|known| known.author < report.author) {
                    reports.insert(id, report);
                }
            }
        }
        Ok(reports)
    }

    /// This also finds a damaged backup before the restore begins.
    async fn count_groups(&self, root: &str, backup: &Image) -> Result<usize, TierError> {
        let mut loads = Vec::new();
        for name in COORDINATOR_TOPICS {
            for partition in 0..backup.topic_by_name(name).map_or(0, |topic| topic.partitions.len() as i32) {
                loads.push(async move {
                    let subject = Subject::coordinator(root, name, partition);
                    let stored: CoordinatorBackup = subject
                        .load_latest(&*self.bucket, self.settings.backup_bytes)
                        .await?
                        .unwrap_or_default();
                    let of_groups = stored.records.iter().filter(|_| name == OFFSETS_TOPIC);
                    Ok::<usize, TierError>(
                        of_groups
                            .filter_map(|record| restore::group_of(&record.key))
                            .collect::<BTreeSet<_>>()
                            .len(),
                    )
                });
            }
        }
        let counts: Vec<usize> = stream::iter(loads).buffered(CONCURRENT_BACKUPS).try_collect().await?;
        Ok(counts.into_iter().sum())
    }
}

/// Leaves out all that only the manifests and the reports show.
fn describe_topics(backup: &Image, retention: &KeptRetention) -> BTreeMap<TopicId, RestoredTopic> {
    let of_clients = backup.topics().values().filter(|topic| !is_internal_topic(&topic.name));
    let described = of_clients.map(|topic| {
        let (retention_ms, retention_bytes) = retention.limits(backup, topic);
        let restored = RestoredTopic {
            name: topic.name.to_string(),
            partitions: topic.partitions.len(),
            is_tiered: backup.tier_id(topic.id).is_some(),
            retention_ms,
            retention_bytes,
            ..RestoredTopic::default()
        };
        (topic.id, restored)
    });
    described.collect()
}

/// A figure that is unknown for one partition is unknown for the topic.
fn add_partition(
    topic: &mut RestoredTopic,
    partition: i32,
    manifest: &Manifest,
    report: Option<&PartitionProgress>,
) {
    // The bucket may have lost the manifest on which the report was based.
    let fitting = report.filter(|report| {
        report.tiered_end_offset <= manifest.end_offset && report.author.owner >= manifest.author.owner
    });
    let complete_until = fitting.and_then(|report| report.complete_until);
    let lost_offsets =
        report.map(|report| (report.high_watermark - manifest.end_offset).max(0).unsigned_abs());
    topic.partitions = topic.partitions.max(partition as usize + 1);
    topic.offsets += manifest.end_offset.abs_diff(manifest.start_offset);
    topic.bytes += manifest.data_bytes();
    if partition == 0 {
        topic.complete_until = complete_until;
        topic.lost_offsets = lost_offsets;
    } else {
        topic.complete_until = topic.complete_until.min(complete_until);
        topic.lost_offsets = topic.lost_offsets.zip(lost_offsets).map(|(earlier, own)| earlier + own);
    }
}
