//! Finds the log directory that holds the metadata log, whatever the order of `log.dirs`.

use crate::disk::Disk;
use crate::names;
use std::cmp::Reverse;
use std::path::{Path, PathBuf};

/// The directory among `dirs` and `configured` (`metadata.log.dir`) that holds the metadata log or has lost it.
///
/// A broker that once ran without that directory has created a second log. The one written last is current.
#[must_use]
pub fn find_metadata_dir(disk: &dyn Disk, dirs: &[PathBuf], configured: Option<&Path>) -> Option<PathBuf> {
    let all = dirs.iter().map(PathBuf::as_path).chain(configured);
    let replacement = format!("{}.next", names::METADATA_DIR);
    // A directory that cannot be examined fails to open, and is handled like one that was left out.
    let has = |dir: &Path, name: &str| disk.try_exists(&dir.join(name)).unwrap_or(false);
    let has_log = |dir: &Path| has(dir, names::METADATA_DIR) || has(dir, &replacement);
    let holders = all.filter(|dir| has_log(dir) || has(dir, names::METADATA_APPLIED));
    // The empty log that `ottla recover --rejoin` leaves counts for more than the trace of a log that was moved away.
    holders.min_by_key(|dir| Reverse((last_write_ms(disk, dir), has_log(dir)))).map(Path::to_owned)
}

/// The time at which a segment or a snapshot was last written; `None` if the log has no content.
fn last_write_ms(disk: &dyn Disk, dir: &Path) -> Option<i64> {
    let entries = disk.list(&dir.join(names::METADATA_DIR)).ok()?.into_iter();
    let has_records = |name: &str| name.ends_with(names::LOG) || name.ends_with(".checkpoint");
    entries.filter(|it| it.len_bytes > 0 && has_records(&it.name)).map(|it| it.modified_ms).max()
}
