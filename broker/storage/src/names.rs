//! File and directory names. Those without an `.ottla` prefix follow Kafka's `LogFileUtils` and `UnifiedLog`.

use ottla_types::{Offset, TopicPartition};

pub const LOG: &str = ".log";
pub const INDEX: &str = ".index";
pub const TIME_INDEX: &str = ".timeindex";
pub const TXN_INDEX: &str = ".txnindex";
/// The checksums of a transaction index, whose format has none. Most segments need no such index, so only this
/// file shows that one was lost. Its name does not contain "index", so that it survives the deletion of all
/// indexes.
pub const TXN_CHECKSUMS: &str = ".ottla_aborted";
/// The files of a segment in the order in which a swap renames or deletes them. The `.log` file is last
/// because its name decides whether the segment exists after a crash.
pub(crate) const SEGMENT_SUFFIXES: [&str; 5] = [INDEX, TIME_INDEX, TXN_INDEX, TXN_CHECKSUMS, LOG];
/// The suffix of a producer state snapshot.
pub const SNAPSHOT: &str = ".snapshot";
/// Marks a segment file that awaits asynchronous removal.
pub const DELETED: &str = ".deleted";
/// Marks a file that may be incomplete, and is removed when its log is opened.
pub(crate) const TEMPORARY: &str = ".tmp";
/// Marks log cleaner output that may be incomplete.
pub const CLEANED: &str = ".cleaned";
/// Marks complete log cleaner output that is being swapped in.
pub const SWAP: &str = ".swap";
/// Marks a partition directory that awaits asynchronous removal.
pub const DELETE_DIR: &str = "-delete";
/// Marks a partition directory that is being copied from another log directory.
pub const FUTURE_DIR: &str = "-future";
/// Marks the directory of a tiered replica that was reassigned. It becomes a deleted or a stray one.
pub const MOVED_DIR: &str = "-moved";
/// Marks a partition directory that was set aside for an administrator.
pub const STRAY_DIR: &str = "-stray";
/// Marks a directory with the part of a damaged log that followed its intact prefix.
pub const CUT_DIR: &str = "-cut";
/// The prefix of the empty file whose name records the segments that a log must have.
pub(crate) const BOUNDS: &str = ".ottla_bounds.";
/// The prefix of the empty file whose name records the tier id and the log start offset of a tiered log, and the end
/// of any loss in its bucket.
pub(crate) const TIER: &str = ".ottla_tier.";
/// The prefix of an empty file whose name records an offset, and when its record arrived with an older timestamp.
pub(crate) const ARRIVAL: &str = ".ottla_arrival.";
/// The directory, within a log directory, for objects that were read from the bucket.
pub const TIER_CACHE_DIR: &str = ".ottla_tier_cache";
/// The prefix of an empty file that is named after the base offset of a damaged segment.
pub(crate) const DAMAGED: &str = ".ottla_damaged.";
pub const LEADER_EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";
/// Contains the id of the partition's topic.
pub const PARTITION_METADATA: &str = "partition.metadata";
/// Contains the offset below which compaction may have removed tombstones and transaction markers.
pub const PURGED_OFFSET: &str = ".ottla_purged";
pub const RECOVERY_POINT_CHECKPOINT: &str = "recovery-point-offset-checkpoint";
pub const LOG_START_CHECKPOINT: &str = "log-start-offset-checkpoint";
pub const CLEANER_CHECKPOINT: &str = "cleaner-offset-checkpoint";
pub const HIGH_WATERMARK_CHECKPOINT: &str = "replication-offset-checkpoint";
pub(crate) const OFFSET_CHECKPOINTS: [&str; 4] =
    [RECOVERY_POINT_CHECKPOINT, LOG_START_CHECKPOINT, CLEANER_CHECKPOINT, HIGH_WATERMARK_CHECKPOINT];
pub const META_PROPERTIES: &str = "meta.properties";
/// Locked while a broker uses the log directory.
pub const LOCK: &str = ".lock";
/// Written by a clean shutdown and removed at startup.
pub const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
/// Written by a recovery that has replaced a lost `meta.properties`, and removed at startup.
pub const NEW_IDENTITY: &str = ".ottla_new_identity";
/// Contains the kernel boot id under which the log directory was last used.
pub const BOOT_ID: &str = ".ottla_boot";
/// Contains `<boot id> <file identity>` of `meta.properties`, which differs in a copy of the log directory.
pub const VOLUME_ID: &str = ".ottla_volume";
/// The mount points of all log directories of a broker that has several.
pub const MOUNTS: &str = ".ottla_mounts";
/// The place at which the scrub continues after a restart.
pub const SCRUB_POSITION: &str = ".ottla_scrub";
/// Contains `<broker epoch> <boot id>` of the last process that registered.
pub const REGISTRATION: &str = ".ottla_registration";
/// Contains the broker epoch of a process that synced the log directory and then stopped.
pub const SYNCED: &str = ".ottla_synced";
/// Preallocated space that is released when the volume fills up.
pub const RESERVE: &str = ".ottla_reserve";
/// Preallocated space that only the metadata log releases.
pub const METADATA_RESERVE: &str = ".ottla_reserve_metadata";
/// Flushed records whose segments have not been synced yet. A clean shutdown removes it.
pub const FLUSH_JOURNAL: &str = ".ottla_flush_journal";
/// Continues the flush journal, and takes its name when the segments have all that the journal has.
pub const NEXT_FLUSH_JOURNAL: &str = ".ottla_flush_journal.next";
/// Lists the replicas created on this broker.
pub const REPLICA_JOURNAL: &str = ".ottla_replicas";
/// The last metadata offset that the broker applied. It is kept outside of [`METADATA_DIR`] to outlive its
/// loss.
pub const METADATA_APPLIED: &str = ".ottla_metadata_offset";
pub(crate) const METADATA_TOPIC: &str = "__cluster_metadata";
pub const METADATA_DIR: &str = "__cluster_metadata-0";

#[must_use]
pub fn segment_file(base_offset: Offset, suffix: &str) -> String {
    format!("{base_offset:020}{suffix}")
}

/// Parses the base offset from a name produced by [`segment_file`] with the same `suffix`.
#[must_use]
pub fn segment_offset(name: &str, suffix: &str) -> Option<Offset> {
    let digits = name.strip_suffix(suffix)?;
    if digits.len() != 20 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    digits.parse().ok()
}

/// Parses a directory name of the form `topic-0`.
#[must_use]
pub fn parse_partition_dir(name: &str) -> Option<TopicPartition> {
    let (topic, partition) = name.rsplit_once('-')?;
    let index = partition.parse().ok().filter(|index: &i32| index.to_string() == partition)?;
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (!topic.is_empty() && topic.bytes().all(is_legal)).then(|| TopicPartition::new(topic, index))
}

/// Parses a directory name of the form `topic-0.<32 hexadecimal digits><suffix>`.
#[must_use]
pub fn parse_marked_dir(name: &str, suffix: &str) -> Option<TopicPartition> {
    let (partition, id) = name.strip_suffix(suffix)?.rsplit_once('.')?;
    parse_partition_dir(partition)
        .filter(|_| id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Parses the name of a directory with a log, or the end of one, that was set aside.
pub(crate) fn parse_set_aside_dir(name: &str) -> Option<TopicPartition> {
    parse_marked_dir(name, STRAY_DIR).or_else(|| parse_marked_dir(name, CUT_DIR))
}

/// True if a log can have written a file of this name into its directory.
pub(crate) fn is_log_file(name: &str) -> bool {
    let stem =
        [DELETED, TEMPORARY, CLEANED, SWAP].iter().find_map(|it| name.strip_suffix(it)).unwrap_or(name);
    stem.starts_with(".ottla_")
        || [LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA].contains(&stem)
        || SEGMENT_SUFFIXES.iter().chain(&[SNAPSHOT]).any(|suffix| segment_offset(stem, suffix).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segments_name_holds_its_offset_in_twenty_digits() {
        assert_eq!(segment_file(42, LOG), "00000000000000000042.log");
        assert_eq!(segment_offset("00000000000000000042.log", LOG), Some(42));
        assert_eq!(segment_offset("00000000000000000042.log.deleted", LOG), None);
        assert_eq!(segment_offset("42.log", LOG), None);
    }

    #[test]
    fn a_topic_with_dashes_keeps_them() {
        assert_eq!(parse_partition_dir("a-b-12"), Some(TopicPartition::new("a-b", 12)));
        assert_eq!(parse_partition_dir("a-b"), None);
        assert_eq!(parse_partition_dir("a-1.x-delete"), None);
    }
}
