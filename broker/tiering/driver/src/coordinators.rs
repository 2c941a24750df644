//! Backs up and restores the partitions of the group and share coordinators.
//!
//! A backup is what compaction would leave of the committed records. The leader merges the new part of its log into its
//! previous backup, which it reads back, so it keeps none of them in memory.

use super::access::Rights;
use super::{Tier, blocking};
use bytes::Bytes;
use ottla_bucket::TierError;
use ottla_bucket::backup::{self, CoordinatorBackup, KeyValue, Subject};
use ottla_bucket::manifest::Author;
use ottla_controller::TierCommand;
use ottla_controller::restore::{self, COORDINATOR_TOPICS};
use ottla_records::{AbortedFilter, BuilderOptions, RecordBatchBuilder, split};
use ottla_replication::replicas::{Partition, Role};
use ottla_storage::{LogSlice, cache_only, sync_through};
use ottla_types::backup::Cut;
use ottla_types::{LeaderEpoch, OFFSETS_TOPIC, Offset, TimestampMs, TopicIdPartition};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

const READ_BYTES: u64 = 1 << 20;
const BATCH_BYTES: usize = 256 << 10;

/// The latest backup of each partition that this broker has led.
pub(super) type Cursors = BTreeMap<TopicIdPartition, Cursor>;

#[derive(Debug, Clone)]
pub(super) struct Cursor {
    pub leader_epoch: LeaderEpoch,
    /// The next backup reads the log from here on.
    pub end_offset: Offset,
    pub name: String,
}

/// The latest value of each key, with its position among all values.
#[derive(Default)]
struct Merged {
    values: BTreeMap<Bytes, (u64, Bytes)>,
    changes: u64,
}

impl Merged {
    fn set(&mut self, key: Bytes, value: Option<Bytes>) {
        self.changes += 1;
        match value {
            Some(value) => self.values.insert(key, (self.changes, value)),
            None => self.values.remove(&key),
        };
    }

    /// Applies the log from `offset` up to the end of the `cut`, or else to the last stable offset, and returns that.
    fn read_log(
        &mut self,
        replica: &Partition,
        epoch: LeaderEpoch,
        mut offset: Offset,
        cut: Option<&Cut>,
    ) -> Result<Offset, TierError> {
        let end_offset = cut.map_or(Offset::MAX, |cut| cut.end_offset);
        let is_kept = |key: &Bytes| &*replica.topic != OFFSETS_TOPIC || restore::group_of(key).is_some();
        loop {
            let (slice, mut filter, stable_offset) =
                cache_only::retry(|| locate(replica, epoch, offset..end_offset))?;
            for batch in split(slice.read().map_err(TierError::unavailable)?.into()) {
                let batch = batch.and_then(|batch| batch.verify_crc().map(|()| batch));
                let batch = batch.inspect_err(|_| slice.suspect(None)).map_err(TierError::unavailable)?;
                let header = &batch.header;
                let open = cut.and_then(|cut| cut.open_of(header.producer_id));
                let open =
                    open.filter(|open| header.is_transactional() && header.base_offset >= open.first_offset);
                match (filter.is_aborted(header), open.map(|open| open.commits)) {
                    // The coordinator has lost the decision that it showed at the moment.
                    (true, Some(true)) => return Err(TierError::Fenced),
                    (false, None | Some(true)) if !header.is_control() => {}
                    _ => continue,
                }
                for record in batch
                    .records(ottla_types::limits::DECOMPRESSED_BATCH_BYTES)
                    .map_err(TierError::unavailable)?
                {
                    let record = record.map_err(TierError::unavailable)?;
                    if let Some(key) = record.key.filter(is_kept) {
                        // The copies let go of the buffer that was read.
                        self.set(
                            Bytes::copy_from_slice(&key),
                            record.value.as_deref().map(Bytes::copy_from_slice),
                        );
                    }
                }
            }
            offset = slice.next_offset;
            if slice.is_empty() || offset >= stable_offset {
                return Ok(stable_offset);
            }
        }
    }

    fn into_backup(self) -> CoordinatorBackup {
        let mut ordered: Vec<_> = self.values.into_iter().collect();
        ordered.sort_unstable_by_key(|(_, (position, _))| *position);
        CoordinatorBackup {
            records: ordered.into_iter().map(|(key, (_, value))| KeyValue { key, value }).collect(),
        }
    }
}

fn locate(
    replica: &Partition,
    epoch: LeaderEpoch,
    offsets: Range<Offset>,
) -> Result<(LogSlice, AbortedFilter, Offset), TierError> {
    let state =
        replica.lock_unless_hung().filter(|state| state.leader_epoch() == epoch).ok_or(TierError::Fenced)?;
    let mut log = state.log().map_err(TierError::unavailable)?;
    let stable_offset = log.last_stable_offset(state.high_watermark()).min(offsets.end);
    let offset = offsets.start.max(log.log_start_offset());
    let slice = log.read(offset, READ_BYTES, true, stable_offset).map_err(TierError::unavailable)?;
    let aborted = log.aborted_transactions(slice.start, slice.next_offset).map_err(TierError::unavailable)?;
    let filter =
        AbortedFilter::new(aborted.iter().map(|aborted| (aborted.producer_id.0, aborted.first_offset)));
    Ok((slice, filter, stable_offset))
}

/// The epoch, the last stable offset and the purged offset of a leader that knows what is committed.
pub(super) fn position_of(replica: &Partition) -> Option<(LeaderEpoch, Offset, Offset)> {
    let state = replica.lock_unless_hung()?;
    let high_watermark = state.leader().ok()?.latest_offset().ok()?;
    let mut log = state.log().ok()?;
    Some((state.leader_epoch(), log.last_stable_offset(high_watermark), log.purged_offset()))
}

impl Tier {
    pub(super) fn coordinator_replicas(&self) -> Vec<Arc<Partition>> {
        let topics = COORDINATOR_TOPICS.iter().filter_map(|name| self.broker.replicas.topic(name));
        topics.flat_map(|topic| topic.partitions()).collect()
    }

    fn subject_of(&self, replica: &Partition) -> Subject {
        Subject::coordinator(self.broker.metadata.image().bucket_root(), &replica.topic, replica.id.partition)
    }

    pub(super) async fn back_up_coordinators(
        &self,
        owner: u32,
        cursors: &mut Cursors,
    ) -> Result<(), TierError> {
        let image = self.broker.metadata.image();
        // Each moment has the coordinators' state, and a restore then takes it from there.
        if image.moments().published > 0 && image.has_backups() {
            return Ok(());
        }
        drop(image);
        let mut result = Ok(());
        for replica in self.coordinator_replicas() {
            match self.back_up_coordinator(owner, &replica, cursors).await {
                Ok(()) | Err(TierError::Fenced) => {}
                Err(error) => result = Err(TierError::Unavailable(format!("{replica}: {error}"))),
            }
            if result.is_err() && self.has_failed_check() {
                break;
            }
        }
        result
    }

    async fn back_up_coordinator(
        &self,
        owner: u32,
        replica: &Arc<Partition>,
        cursors: &mut Cursors,
    ) -> Result<(), TierError> {
        let Some((leader_epoch, stable_offset, purged_offset)) = position_of(replica) else { return Ok(()) };
        // Compaction may have removed tombstones that an old cursor has not seen.
        let cursor = cursors
            .get(&replica.id)
            .filter(|cursor| cursor.leader_epoch == leader_epoch && cursor.end_offset >= purged_offset);
        if stable_offset <= cursor.map_or(0, |cursor| cursor.end_offset) {
            return Ok(());
        }
        let (backup, end_offset) = self.merge_into(cursor, replica, leader_epoch, None).await?;
        let subject = self.subject_of(replica);
        let author = Author { owner, leader_epoch: leader_epoch.0 };
        let name = subject.store(&*self.bucket, author, end_offset.unsigned_abs(), &backup).await?;
        cursors.insert(replica.id, Cursor { leader_epoch, end_offset, name });
        self.delete_outdated(&subject).await
    }

    /// The backup of `cursor` with the later part of the log, and the offset at which that ends.
    pub(super) async fn merge_into(
        &self,
        cursor: Option<&Cursor>,
        replica: &Arc<Partition>,
        leader_epoch: LeaderEpoch,
        cut: Option<Cut>,
    ) -> Result<(CoordinatorBackup, Offset), TierError> {
        let mut previous = CoordinatorBackup::default();
        let mut offset = 0;
        if let Some(cursor) = cursor {
            match backup::load(&*self.bucket, &cursor.name, self.settings.backup_bytes).await {
                // The log has all that is needed for a new one.
                Err(TierError::Damaged(_)) => {}
                loaded => {
                    previous = loaded?;
                    offset = cursor.end_offset;
                }
            }
        }
        let replica = replica.clone();
        blocking(move || {
            let mut merged = Merged::default();
            previous.records.into_iter().for_each(|record| merged.set(record.key, Some(record.value)));
            let end_offset = merged.read_log(&replica, leader_epoch, offset, cut.as_ref())?;
            Ok((merged.into_backup(), end_offset))
        })
        .await
    }

    /// The state of a partition at the moment that has the `objects`, or else its latest backup.
    pub(super) async fn load_coordinator(
        &self,
        root: &str,
        topic: &str,
        partition: i32,
        objects: Option<&[String]>,
    ) -> Result<CoordinatorBackup, TierError> {
        let max_bytes = self.settings.backup_bytes;
        let Some(objects) = objects else {
            let latest =
                Subject::coordinator(root, topic, partition).load_latest(&*self.bucket, max_bytes).await?;
            return Ok(latest.unwrap_or_default());
        };
        let subject = Subject::marked_coordinator(root, topic, partition);
        match objects.iter().find(|name| subject.has(name)) {
            Some(name) => backup::load(&*self.bucket, name, max_bytes).await,
            None => Ok(CoordinatorBackup::default()),
        }
    }

    pub(super) fn coordinators_to_restore(&self) -> Vec<Arc<Partition>> {
        let mut replicas =
            if self.rights() == Rights::Unknown { Vec::new() } else { self.coordinator_replicas() };
        // A replica exists a moment before the image with the restored topics is published.
        let image = self.broker.metadata.image();
        replicas.retain(|replica| {
            image.partition(replica.id).is_some()
                && replica.lock_promptly().is_some_and(|state| state.tier.must_resume)
        });
        replicas
    }

    pub(super) async fn restore_coordinator(self: Arc<Self>, replica: Arc<Partition>) -> TopicIdPartition {
        let _memory = self.uploads.acquire().await;
        let restored = self.fill_from_backup(&replica).await;
        self.backup_failure.lock().record(self.broker.clock.now_ms(), &restored);
        if let Err(error) = restored {
            tracing::warn!(%replica, %error, "cannot restore a coordinator's partition; retrying");
            tokio::time::sleep(self.settings.tick()).await;
        }
        replica.id
    }

    async fn fill_from_backup(&self, replica: &Arc<Partition>) -> Result<(), TierError> {
        let image = self.broker.metadata.image();
        let objects =
            image.bucket_claim().and_then(|claim| Some(&claim.coordinator_objects.as_ref()?.names[..]));
        let backup =
            self.load_coordinator(image.bucket_root(), &replica.topic, replica.id.partition, objects).await?;
        let now = self.broker.clock.wall_ms();
        let filled = replica.clone();
        let leader_epoch = blocking(move || {
            let records = backup.records.into_iter().filter_map(|KeyValue { key, value }| {
                let value = if &*filled.topic == OFFSETS_TOPIC {
                    restore::restored_group_value(&image, &key, value, now)?
                } else {
                    value
                };
                Some(KeyValue { key, value })
            });
            replace_log(&filled, records, now)
        })
        .await?;
        self.submit(TierCommand::Resumed { id: replica.id, leader_epoch }).await
    }
}

/// Durably makes `records` the whole log of a replica that has not led yet, and returns its leader epoch.
fn replace_log(
    replica: &Partition,
    records: impl Iterator<Item = KeyValue>,
    now: TimestampMs,
) -> Result<LeaderEpoch, TierError> {
    let mut state =
        replica.lock_unless_hung().filter(|state| state.tier.must_resume).ok_or(TierError::Fenced)?;
    let leader_epoch = state.leader_epoch();
    let handle = state.log.clone().map_err(TierError::unavailable)?;
    let mut log = handle.lock();
    log.truncate_to(0, now).map_err(TierError::unavailable)?;
    let batch_bytes = BATCH_BYTES.min(log.config().segment_bytes as usize / 4);
    let mut records = records.peekable();
    while records.peek().is_some() {
        let options = BuilderOptions {
            base_offset: log.log_end_offset(),
            leader_epoch: leader_epoch.0,
            ..BuilderOptions::default()
        };
        let mut batch = RecordBatchBuilder::new(options);
        let mut bytes = 0;
        while bytes <= batch_bytes
            && let Some(KeyValue { key, value }) = records.next()
        {
            bytes += key.len() + value.len();
            batch.append(now, Some(&key), Some(&value), &[]).map_err(TierError::unavailable)?;
        }
        log.append_as_follower(batch.build(), now).map_err(TierError::unavailable)?;
    }
    let end_offset = log.log_end_offset();
    drop(log);
    // A follower joins the ISR only once it has all records below the high watermark.
    if let Role::Follower { high_watermark, .. } = &mut state.role {
        *high_watermark = end_offset;
    }
    drop(state);
    sync_through(&handle, end_offset).map_err(TierError::unavailable)?;
    Ok(leader_epoch)
}
