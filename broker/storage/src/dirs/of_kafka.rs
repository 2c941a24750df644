//! Recognizes a log directory of Apache Kafka, whose metadata Ottla cannot read. This module writes nothing.

use crate::DirsError;
use crate::checkpoint::parse_properties;
use crate::disk::Disk;
use crate::names;
use crate::stored::read_text;
use std::path::{Path, PathBuf};

/// Fails if one of `dirs` was formatted by Kafka. Call it before the first write, which includes taking the lock.
pub fn refuse_kafka_dirs(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<(), DirsError> {
    match dirs.iter().find(|dir| is_of_kafka(disk, dir)) {
        Some(dir) => Err(DirsError::OfKafka { dir: dir.clone() }),
        None => Ok(()),
    }
}

fn is_of_kafka(disk: &dyn Disk, dir: &Path) -> bool {
    // Released builds take over an empty directory that `kafka-storage format` has prepared.
    let own = [names::BOOT_ID, names::REGISTRATION, names::REPLICA_JOURNAL, names::METADATA_APPLIED];
    // A directory that cannot be examined is reported when it is opened.
    let has = |name: &str| disk.try_exists(&dir.join(name)).unwrap_or(false);
    if own.into_iter().any(has) {
        return false;
    }
    let meta = read_text(disk, &dir.join(names::META_PROPERTIES)).unwrap_or_default().unwrap_or_default();
    // Java writes the date as a comment, and version 0 is that of brokers with ZooKeeper.
    let has_date = |line: &str| line.starts_with('#') && line.matches(':').count() >= 2;
    has("bootstrap.checkpoint")
        || meta.lines().any(has_date)
        || parse_properties(&meta).get("version").is_some_and(|version| version == "0")
}
