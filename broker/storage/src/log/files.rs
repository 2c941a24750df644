//! Interprets the listing of a partition directory, without changing it. Files with other names are ignored.

use super::Log;
use super::arrivals::Arrival;
use super::bounds::Bounds;
use super::parts::{ProducerSnapshots, Segments};
use super::remote::Remote;
use crate::disk::DirEntry;
use crate::error::DiskError;
use crate::names;
use crate::segment::index_file::IndexFile;
use crate::segment::{Segment, remove_if_exists};
use ottla_types::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// The files of a log that belong to none of its segments.
#[derive(Debug, Default)]
pub(super) struct Leftovers {
    /// The remains of interrupted writes and deletions, in the order in which they must be removed.
    pub obsolete: Vec<String>,
    /// The files that point to damage. They stay until the log has opened, because it may yet be restored.
    pub evidence: Vec<String>,
    /// The base offsets of indexes whose `.log` file has disappeared.
    pub orphans: BTreeSet<Offset>,
    /// The offsets at which an earlier process found damage.
    pub suspects: Vec<Offset>,
}

impl Log {
    /// Registers the segments, snapshots and bounds among `entries`.
    pub(super) fn register_files(&mut self, entries: &[DirEntry]) -> Leftovers {
        let mut left = Leftovers::default();
        let (mut segments, mut snapshots, mut bounds) = (Vec::new(), Vec::new(), Vec::new());
        let (mut indexes, mut temporary) = (BTreeMap::new(), BTreeSet::new());
        let mut remotes = BTreeSet::new();
        for entry in entries.iter().filter(|entry| !entry.is_dir && names::is_log_file(&entry.name)) {
            let name = &entry.name;
            if let Some(base_offset) = names::segment_offset(name, names::LOG) {
                segments.push(Segment::new(base_offset, entry.len_bytes, entry.modified_ms));
            } else if let Some(offset) = names::segment_offset(name, names::SNAPSHOT) {
                snapshots.push(offset);
            } else if let Some(found) = Bounds::parse(name) {
                bounds.push(found);
            } else if let Some(found) = Arrival::parse(name) {
                self.arrivals.push(found);
            } else if let Some(found) = Remote::parse(name) {
                remotes.insert(found);
            } else if let Some(offset) = name.strip_prefix(names::DAMAGED) {
                left.suspects.extend(offset.parse::<Offset>().ok());
                left.evidence.push(name.clone());
            } else if [names::DELETED, names::TEMPORARY].iter().any(|suffix| name.ends_with(suffix)) {
                temporary.insert(name.clone());
            } else {
                let key = |suffix| Some((names::segment_offset(name, suffix)?, suffix));
                indexes.extend(names::SEGMENT_SUFFIXES.into_iter().find_map(key).zip(Some(entry.len_bytes)));
            }
        }
        self.arrivals.sort_unstable();
        self.remote = remotes.pop_last().map(Box::new);
        temporary.extend(remotes.into_iter().map(Remote::file_name));
        match bounds[..] {
            [only] => (self.bounds.recorded, self.bounds.last_gap) = (Some(only), only.last_gap),
            // A backup was copied over the log, so that none of the records need describe it.
            _ => temporary.extend(bounds.into_iter().map(Bounds::file_name)),
        }
        segments.iter_mut().for_each(|segment| attach_indexes(segment, &mut indexes));
        self.segments = Segments::new(segments);
        self.snapshots = ProducerSnapshots::new(snapshots);
        for ((base_offset, suffix), len_bytes) in indexes {
            let name = names::segment_file(base_offset, suffix);
            let deleted = names::segment_file(base_offset, names::LOG) + names::DELETED;
            if len_bytes == 0 || temporary.contains(&deleted) {
                left.obsolete.push(name);
            } else {
                left.orphans.insert(base_offset);
                left.evidence.push(name);
            }
        }
        left.obsolete.extend(temporary);
        left
    }

    pub(super) fn remove_files(&self, names: &[String]) -> Result<(), DiskError> {
        names.iter().try_for_each(|name| remove_if_exists(&**self.log_dir.disk(), &self.dir.join(name)))
    }
}

/// Takes the segment's entries out of `indexes`, which maps a base offset and a suffix to a file size.
fn attach_indexes(segment: &mut Segment, indexes: &mut BTreeMap<(Offset, &'static str), u64>) {
    segment.unindexed = segment.size_bytes > 0;
    if let Some(len) = indexes.remove(&(segment.base_offset, names::INDEX)) {
        segment.offsets = IndexFile::existing(len);
        segment.unindexed = false;
    }
    if let Some(len) = indexes.remove(&(segment.base_offset, names::TIME_INDEX)) {
        segment.times = IndexFile::existing(len);
    }
    if let Some(len) = indexes.remove(&(segment.base_offset, names::TXN_INDEX)) {
        segment.aborted = IndexFile::existing(len);
    }
    if let Some(len) = indexes.remove(&(segment.base_offset, names::TXN_CHECKSUMS)) {
        segment.checksums = IndexFile::existing(len);
    }
}
