//! Reads as much of a metadata log as is intact, without changing any file.

use super::{MetadataLog, MetadataLogError, RecoveredMetadata, entry_of, hard_state, snapshot};
use crate::disk::Disk;
use crate::error::{DiskError, IoContext, is_media_error};
use crate::names;
use crate::stored;
use bytes::Bytes;
use ottla_records::split;
use std::path::Path;

impl MetadataLog {
    /// Returns the snapshot and entries of the log in the log directory `root`, and the damage at which they end.
    ///
    /// # Errors
    /// Fails if a file cannot be read for another reason than a fault of the device. The log may then be intact.
    pub fn inspect(
        disk: &dyn Disk,
        root: &Path,
    ) -> Result<(RecoveredMetadata, Option<MetadataLogError>), DiskError> {
        let dir = Self::dir_in(disk, root)?;
        let mut found = RecoveredMetadata::default();
        if !stored::exists(disk, &dir)? {
            return Ok((found, None));
        }
        match read_into(&mut found, disk, &dir) {
            Err(MetadataLogError::Disk(error)) if !is_media_error(&error.source) => Err(error),
            result => Ok((found, result.err())),
        }
    }

    /// Reads [`Self::applied_index`] without opening the log; 0 if the file is missing or damaged.
    pub fn inspect_applied_index(disk: &dyn Disk, root: &Path) -> Result<u64, DiskError> {
        let saved = stored::read_bytes(disk, &root.join(names::METADATA_APPLIED))?;
        Ok(super::decode_applied(saved.and_then(|file| hard_state::newest(&file))))
    }
}

fn read_into(found: &mut RecoveredMetadata, disk: &dyn Disk, dir: &Path) -> Result<(), MetadataLogError> {
    let files = disk.list(dir).during("list", dir)?;
    let Some((index, term)) = files.iter().filter_map(|file| snapshot::parse_name(&file.name)).max() else {
        return Ok(());
    };
    found.snapshot = Some((index, term, snapshot::read(disk, &dir.join(snapshot::file_name(index, term)))?));
    let mut bases: Vec<_> =
        files.iter().filter_map(|file| names::segment_offset(&file.name, names::LOG)).collect();
    bases.sort_unstable();
    let covered = bases.partition_point(|base| base.unsigned_abs() <= index + 1).saturating_sub(1);
    for base in &bases[covered..] {
        let path = dir.join(names::segment_file(*base, names::LOG));
        for batch in split(Bytes::from(disk.read_all(&path).during("read", &path)?)) {
            let entry = entry_of(batch, &path)?;
            let expected = index + 1 + found.entries.len() as u64;
            if entry.0 == index && entry.1 != term {
                // The snapshot has replaced these entries, and a crash prevented their removal.
                return Ok(());
            } else if entry.0 == expected {
                found.entries.push(entry);
            } else if entry.0 > index {
                return Err(MetadataLogError::Damaged {
                    path,
                    reason: format!("offset {expected} is missing"),
                });
            }
        }
    }
    Ok(())
}
