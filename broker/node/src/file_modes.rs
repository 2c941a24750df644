//! Keeps the other users of the machine out of the broker's files.
//!
//! The group keeps its rights, because Kubernetes (`fsGroup`) and OpenShift give a volume to a pod through it. A
//! directory that the administrator has provided keeps its mode, since it may be a mount point or shared. Only the
//! broker's own entries in it are closed.

use crate::config::BrokerConfig;
use ottla_storage::{FsDisk, MetaProperties, names, refuse_kafka_dirs};
use ottla_types::tier::BucketUrl;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The permission bits of users who are neither the owner nor in the group.
const OTHERS: u8 = 0o007;

/// Closes all that this process creates from now on, also through libraries. Call it before starting a thread.
pub fn close_new_files() {
    // SAFETY: the call has no preconditions, and cannot fail.
    unsafe {
        let inherited = libc::umask(OTHERS.into());
        libc::umask(inherited | libc::mode_t::from(OTHERS));
    }
}

/// Closes the entries of the data directories that an earlier release or a copy has left open.
pub fn close_data_dirs(config: &BrokerConfig) {
    for dir in config.data_dirs() {
        // The start formats any other directory, or says why it cannot be used.
        let is_formatted = matches!(MetaProperties::read(&FsDisk, &dir), Ok(Some(Ok(_))));
        if is_formatted && refuse_kafka_dirs(&FsDisk, std::slice::from_ref(&dir)).is_ok() {
            report(&dir, close_entries(&dir));
        }
    }
}

/// Closes the cluster's folder in a `file://` bucket. That may be a share that hangs, so nothing waits for it.
pub fn close_bucket(config: &BrokerConfig, cluster_id: &str) {
    let Some(BucketUrl::Directory(root)) = config.bucket.as_ref().map(|bucket| &bucket.url) else { return };
    let folder = Path::new(root).join(cluster_id);
    let closed = folder.clone();
    if let Err(error) =
        ottla_runtime::spawn_thread("close-bucket", async move { report(&closed, close(&closed)) })
    {
        report(&folder, Err(error));
    }
}

fn report(dir: &Path, result: io::Result<()>) {
    if let Err(error) = result {
        tracing::warn!(dir = %dir.display(), %error, "other users may read the records; run chmod -R o= as their owner");
    }
}

/// An entry that cannot be closed does not leave the others open.
fn close_entries(dir: &Path) -> io::Result<()> {
    let mut result = Ok(());
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(is_own_entry) {
            result = result.and(close(&entry.path()));
        }
    }
    result
}

fn is_own_entry(name: &str) -> bool {
    let marks = [names::DELETE_DIR, names::FUTURE_DIR, names::MOVED_DIR, names::STRAY_DIR, names::CUT_DIR];
    name.starts_with(".ottla_")
        || name.starts_with(names::METADATA_DIR)
        || name.ends_with("-offset-checkpoint")
        || [names::META_PROPERTIES, names::LOCK].contains(&name)
        || names::parse_partition_dir(name).is_some()
        || marks.iter().any(|mark| names::parse_marked_dir(name, mark).is_some())
}

fn close(path: &Path) -> io::Result<()> {
    let mode = match fs::metadata(path) {
        Ok(metadata) => metadata.permissions().mode(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    let closed = mode & !u32::from(OTHERS);
    if closed == mode { Ok(()) } else { fs::set_permissions(path, Permissions::from_mode(closed)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_brokers_entries_are_closed_and_the_group_keeps_its_rights() {
        let root = tempfile::tempdir().unwrap();
        let stray = format!("orders-0.{}-stray", "a".repeat(32));
        let own = ["orders-0", &stray, "__cluster_metadata-0.17.old", names::TIER_CACHE_DIR];
        let foreign = ["lost+found", "notes", "."];
        for name in own.iter().chain(&foreign) {
            fs::create_dir_all(root.path().join(name)).unwrap();
            fs::set_permissions(root.path().join(name), Permissions::from_mode(0o775)).unwrap();
        }
        close_entries(root.path()).unwrap();
        let mode = |name| root.path().join(name).metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!((own.map(mode), foreign.map(mode)), ([0o770; 4], [0o775; 3]));
    }
}
