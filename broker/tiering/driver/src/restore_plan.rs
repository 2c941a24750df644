//! Reads from the bucket what a restore would bring back. This changes nothing.

use super::manifests::{
    CONCURRENT_REQUESTS, Depth, load_deleted_manifests, load_manifests, untiered_folders,
};
use super::restore_extent::Found;
use super::{Tier, blocking};
use futures::{StreamExt, TryStreamExt, future, stream};
use ottla_backup::moment::Moment;
use ottla_bucket::backup::{MetadataBackup, PartitionProgress, Progress, Subject};
use ottla_bucket::{Bucket, TierError, names};
use ottla_controller::TierCommand;
use ottla_controller::restore::{self, COORDINATOR_TOPICS, KeptRetention, Steps};
use ottla_metadata::Image;
use ottla_metadata::diagnostics::Examples;
use ottla_metadata::record::RestoreStage;
use ottla_types::tier::{Restore, RestoreMode, RestorePlan, RestoredTopic, is_name};
use ottla_types::{BrokerId, OFFSETS_TOPIC, TopicId, TopicIdPartition, Uuid, is_internal_topic};
use std::collections::{BTreeMap, BTreeSet};

const CONCURRENT_BACKUPS: usize = 4;
const MAX_ROOTS: usize = 20;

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
    pub(super) async fn find_root(&self, request: &Restore) -> Result<String, TierError> {
        let image = self.broker.metadata.image();
        let checks_itself = request.mode == RestoreMode::Verify && image.bucket_claim().is_some();
        match &request.source {
            Some(root) if is_name(root) => return Ok(root.clone()),
            Some(_) => return Err(TierError::unavailable("the source must be the id of a cluster")),
            None if checks_itself || image.restore_stage() != RestoreStage::Never => {
                return Ok(image.bucket_root().to_owned());
            }
            None => {}
        }
        match self.find_roots().await?.as_slice() {
            [only] => Ok(only.clone()),
            [] => Err(TierError::unavailable("the bucket has no backup of a cluster; check ottla.tier.url")),
            several => Err(TierError::Unavailable(format!(
                "the bucket has several clusters, so name the source: {}",
                several.join(", ")
            ))),
        }
    }

    /// The first clusters that have a backup in the bucket.
    pub(super) async fn find_roots(&self) -> Result<Vec<String>, TierError> {
        let has_backup = async |folder: String| {
            let latest = Subject::metadata(&folder).latest(&*self.bucket).await?;
            Ok::<_, TierError>(latest.map(|_| folder))
        };
        let searches: Vec<_> = self.bucket.folders("").await?.into_iter().map(has_backup).collect();
        let found = stream::iter(searches).buffered(CONCURRENT_REQUESTS);
        found.try_filter_map(future::ok).take(MAX_ROOTS).try_collect().await
    }

    pub(super) async fn plan_restore(
        &self,
        root: &str,
        request: &Restore,
    ) -> Result<PlannedRestore, TierError> {
        // A moment is stored after the metadata that it needs, and after its records.
        let moment: Option<Moment> =
            Subject::moments(root).load_latest(&*self.bucket, self.settings.backup_bytes).await?;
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
        let moment = moment.filter(|_| backup.has_backups());
        let mut found = Found::new(describe_topics(&backup, &retention), moment.as_ref());
        let depth = if request.mode == RestoreMode::Verify { Depth::All } else { Depth::Oldest };
        let mut manifests = load_manifests(self.bucket.clone(), root, &backup, depth);
        while let Some(partition) = manifests.try_next().await? {
            let topic_id = partition.id.topic_id;
            let since = backup.folder_of(topic_id).and_then(|tier| tier.backed_up_since);
            let moment = moment.as_ref().filter(|moment| !request.latest && moment.covers(topic_id, since));
            found.add(reports.get(&partition.id), moment, partition);
        }
        let Found { topics, uploads, mut damaged, set_back, incomplete } = found;
        if depth == Depth::All {
            let deleted = load_deleted_manifests(self.bucket.clone(), root, &backup, depth);
            let defects: Vec<_> =
                deleted.try_filter_map(|partition| future::ok(partition.damage)).try_collect().await?;
            damaged.extend(defects);
        }
        let groups = self.count_groups(root, &backup, uploads.coordinator_objects.as_deref()).await?;

        let now = self.broker.clock.wall_ms();
        let steps =
            Steps::plan(root, &backup, &target, &retention, uploads, now).map_err(TierError::Unavailable)?;
        let mut plan = RestorePlan {
            source: root.to_owned(),
            metadata_time: stored.taken_at,
            moment: moment.filter(|_| !request.latest).map(|moment| moment.time),
            damaged_partitions: damaged.len() + set_back.len() + incomplete.len(),
            topics: topics.into_values().collect(),
            acls: backup.acls().len(),
            groups,
            warnings: [stored.omissions, steps.warnings].concat(),
        };
        plan.topics.sort_by(|a, b| a.name.cmp(&b.name));
        let without_records =
            plan.topics.iter().filter(|topic| !topic.is_tiered).map(|topic| topic.name.clone());
        let warnings = [
            warning(
                without_records.collect(),
                "These topics were not backed up, and return without records: ",
                ".",
            ),
            warning(damaged, "The bucket has lost records: ", "."),
            warning(
                incomplete,
                "These partitions cannot return to the moment, whose records were replaced: ",
                ".",
            ),
        ];
        plan.warnings.extend(warnings.into_iter().flatten());
        let setback = warning(
            set_back,
            "The bucket has lost the latest manifests of ",
            ". Put them back before the restore.",
        );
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
    async fn count_groups(
        &self,
        root: &str,
        backup: &Image,
        objects: Option<&[String]>,
    ) -> Result<usize, TierError> {
        let mut loads = Vec::new();
        for name in COORDINATOR_TOPICS {
            for partition in 0..backup.topic_by_name(name).map_or(0, |topic| topic.partitions.len() as i32) {
                loads.push(async move {
                    let stored = self.load_coordinator(root, name, partition, objects).await?;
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

fn warning(names: Vec<String>, before: &str, after: &str) -> Option<String> {
    (!names.is_empty()).then(|| format!("{before}{}{after}", names.into_iter().collect::<Examples>()))
}
