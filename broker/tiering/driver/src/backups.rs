//! Keeps in the bucket what a restore needs besides the records. A backup is written only if it has changed.

use super::access::Rights;
use super::coordinators::Cursors;
use super::{Tier, blocking};
use ottla_bucket::TierError;
use ottla_bucket::backup::{self, MetadataBackup, PartitionProgress, Progress, Subject};
use ottla_bucket::manifest::Author;
use ottla_controller::restore;
use ottla_metadata::record::RestoreStage;
use ottla_node::network::LogLimit;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;
use tokio::sync::MutexGuard;

/// A restore can vouch for a partition only up to the last report, so even an idle broker writes one this often.
const PROGRESS_INTERVAL_MS: u64 = 3_600_000;
/// The first broker does not see the uploads of the others, so it raises the checkpoint this often even if it is idle.
const CHECKPOINT_INTERVAL_MS: u64 = 3_600_000;

/// What this broker has written as one owner.
#[derive(Debug, Default)]
pub(super) struct Written {
    owner: u32,
    /// Each is the hash of a backup's content.
    metadata: Option<u64>,
    progress: Option<u64>,
    progress_ms: u64,
    metadata_name: Option<String>,
    /// When the bucket was last seen to have these backups.
    listed_ms: u64,
    coordinators: Cursors,
    checkpoint_ms: u64,
    puts_at_checkpoint: u64,
}

fn hash_of(content: impl Hash) -> Option<u64> {
    Some(BuildHasherDefault::<DefaultHasher>::new().hash_one(content))
}

impl Tier {
    pub(super) async fn keep_backups(self: Arc<Self>) {
        static LIMIT: LogLimit = LogLimit::new();
        let clock = self.broker.clock;
        let mut due_ms = 0;
        loop {
            tokio::time::sleep(self.settings.tick()).await;
            if self.rights() == Rights::Unknown {
                // The bucket may have lost the backups.
                *self.written.lock().await = Written::default();
            }
            // The backups of a cluster that is half restored would replace those from which it is restored.
            let is_restoring = self.broker.metadata.image().restore_stage() == RestoreStage::Running;
            let Some(owner) = self.rights().owner().filter(|_| !is_restoring && clock.now_ms() >= due_ms)
            else {
                continue;
            };
            let mut written = self.written_as(owner).await;
            let results = [
                self.forget_lost_backups(&mut written).await,
                self.back_up_metadata(&mut written).await,
                self.back_up_progress(&mut written).await,
                self.back_up_coordinators(owner, &mut written.coordinators).await,
                self.raise_checkpoint_if_due(&mut written).await,
            ];
            drop(written);
            let result: Result<(), TierError> = results.into_iter().collect();
            if let Err(error) = &result
                && let Some(suppressed) = LIMIT.pass()
            {
                tracing::warn!(%error, suppressed, "cannot back up to the bucket; retrying");
            }
            let mut failure = self.backup_failure.lock();
            failure.record(clock.now_ms(), &result);
            due_ms = clock.now_ms()
                + if result.is_ok() {
                    self.settings.backup_interval_ms
                } else {
                    failure.pause_ms(clock.now_ms())
                };
        }
    }

    pub(super) async fn written_as(&self, owner: u32) -> MutexGuard<'_, Written> {
        let mut written = self.written.lock().await;
        if owner != written.owner {
            *written = Written { owner, listed_ms: self.broker.clock.now_ms(), ..Written::default() };
        }
        written
    }

    pub(super) async fn delete_outdated(&self, subject: &Subject) -> Result<(), TierError> {
        self.delete_as_owner(subject.outdated(&*self.bucket).await?).await
    }

    /// A backup whose content never changes would otherwise stay lost. The others are written often enough.
    async fn forget_lost_backups(&self, written: &mut Written) -> Result<(), TierError> {
        let now_ms = self.broker.clock.now_ms();
        if now_ms - written.listed_ms < self.settings.collection_interval_ms {
            return Ok(());
        }
        let of_coordinators = written.coordinators.values().map(|cursor| &cursor.name);
        let mut lost = Vec::new();
        for name in written.metadata_name.iter().chain(of_coordinators) {
            if backup::is_lost(&*self.bucket, name).await? {
                tracing::warn!(name, "the bucket has lost a backup, which is written again");
                lost.push(name.clone());
            }
        }
        if written.metadata_name.take_if(|name| lost.contains(name)).is_some() {
            written.metadata = None;
        }
        written.coordinators.retain(|_, cursor| !lost.contains(&cursor.name));
        written.listed_ms = now_ms;
        Ok(())
    }

    async fn raise_checkpoint_if_due(&self, written: &mut Written) -> Result<(), TierError> {
        let now_ms = self.broker.clock.now_ms();
        let puts = self.bucket.put_count();
        let is_due =
            puts > written.puts_at_checkpoint || now_ms >= written.checkpoint_ms + CHECKPOINT_INTERVAL_MS;
        if is_due && self.is_first_broker() {
            self.raise_checkpoint().await?;
            written.checkpoint_ms = now_ms;
            // The checkpoint is a write too.
            written.puts_at_checkpoint = puts + 1;
        }
        Ok(())
    }

    pub(super) async fn back_up_metadata(&self, written: &mut Written) -> Result<(), TierError> {
        if !self.is_first_broker() {
            written.metadata = None;
            return Ok(());
        }
        let image = self.broker.metadata.image();
        let subject = Subject::metadata(image.bucket_root());
        let sequence = image.offset();
        let taken_at = self.broker.clock.wall_ms();
        let config = &self.broker.config;
        let default_retention = restore::default_retention(&image, config.node_id, &config.static_settings);
        let backup = blocking(move || {
            Ok(MetadataBackup {
                taken_at,
                image: restore::backup_of(&image).to_snapshot(),
                omissions: restore::omissions(&image),
                brokers: image.data_brokers().map(|broker| broker.id.0).collect(),
                default_retention,
                answers_roll_calls: true,
            })
        })
        .await?;
        let hash = hash_of((&backup.image, &backup.omissions, &backup.brokers, &backup.default_retention));
        if hash == written.metadata {
            return Ok(());
        }
        // A request that fails may still take effect.
        written.metadata = None;
        let author = Author { owner: written.owner, leader_epoch: 0 };
        written.metadata_name = Some(subject.store(&*self.bucket, author, sequence, &backup).await?);
        written.metadata = hash;
        self.delete_outdated(&subject).await
    }

    async fn back_up_progress(&self, written: &mut Written) -> Result<(), TierError> {
        let now = self.broker.clock.now();
        let mut partitions = Vec::new();
        let mut offsets = Vec::new();
        for log in self.all_logs() {
            let Some(led) = log.status.lock().led.clone() else { continue };
            offsets.push((
                log.serial,
                led.high_watermark,
                led.tiered_end_offset,
                led.complete_until.is_some(),
            ));
            let known_end = led.tiered_end_offset.unwrap_or(led.local_start_offset);
            partitions.push(PartitionProgress {
                topic_id: log.replica.id.topic_id.0.as_bytes().to_vec(),
                partition: led.partition,
                author: log.author(written.owner),
                high_watermark: led.high_watermark,
                complete_until: led.complete_until,
                tiered_end_offset: led.tiered_end_offset.unwrap_or(0),
                tier_id: log.stamp.tier_id,
                relied_end_offset: if known_end > led.log_start_offset { known_end } else { 0 },
            });
        }
        let hash = hash_of(offsets);
        if partitions.is_empty()
            || hash == written.progress && now.now_ms < written.progress_ms + PROGRESS_INTERVAL_MS
        {
            return Ok(());
        }
        let subject =
            Subject::progress(self.broker.metadata.image().bucket_root(), self.broker.config.node_id);
        let author = Author { owner: written.owner, leader_epoch: 0 };
        subject.store(&*self.bucket, author, now.wall_ms.unsigned_abs(), &Progress { partitions }).await?;
        written.progress = hash;
        written.progress_ms = now.now_ms;
        self.delete_outdated(&subject).await
    }
}
