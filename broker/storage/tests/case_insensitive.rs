//! Topics whose names differ only in case, on a file system that ignores it.

use ottla_storage::{CreateError, DirEntry, DirsOptions, Disk, DiskFile, DiskLock, FsDisk, LogDirs};
use ottla_types::{BrokerId, TopicId, TopicPartition, Uuid};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Keeps the case of a new name, and finds it in any case.
#[derive(Debug)]
struct CaseInsensitive;

fn stored(path: &Path) -> PathBuf {
    let (Some(parent), Some(name), false) = (path.parent(), path.file_name(), path.exists()) else {
        return path.into();
    };
    let parent = stored(parent);
    let found =
        FsDisk.list(&parent).into_iter().flatten().find(|entry| name.eq_ignore_ascii_case(&entry.name));
    found.map_or_else(|| parent.join(name), |entry| parent.join(entry.name))
}

impl Disk for CaseInsensitive {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        FsDisk.open(&stored(path))
    }
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        FsDisk.create(&stored(path))
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        FsDisk.remove_file(&stored(path))
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        FsDisk.remove_dir_all(&stored(path))
    }
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        FsDisk.create_dir(&stored(path))
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        FsDisk.create_dir_all(&stored(path))
    }
    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        FsDisk.list(&stored(path))
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        FsDisk.sync_dir(&stored(path))
    }
    fn space_bytes(&self, path: &Path) -> io::Result<(u64, u64)> {
        FsDisk.space_bytes(&stored(path))
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        FsDisk.lock(&stored(path))
    }
    fn sync_volume(&self, path: &Path) -> io::Result<bool> {
        FsDisk.sync_volume(&stored(path))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        FsDisk.rename(&stored(from), &stored(to))
    }
    fn try_exists(&self, path: &Path) -> std::io::Result<bool> {
        stored(path).try_exists()
    }
}

#[test]
fn a_topic_does_not_displace_one_that_differs_only_in_case() {
    let root = tempfile::tempdir().unwrap();
    let options = DirsOptions {
        dirs: vec![root.path().into()],
        node_id: BrokerId(1),
        cluster_id: None,
        boot_id: String::new(),
    };
    let dirs = LogDirs::open(Arc::new(CaseInsensitive), &options).unwrap();
    assert!(dirs.load(1, 0, &|_, _| Arc::default()).failed.is_empty());
    let (first, second) = (TopicPartition::new("orders", 0), TopicPartition::new("Orders", 0));
    let create =
        |partition, id| dirs.create(partition, TopicId(Uuid::from_u128(id)), None, Arc::default(), 0);

    create(&first, 10).unwrap();
    assert!(
        matches!(create(&second, 11), Err(CreateError::CaseCollision { other, .. }) if other == "orders-0")
    );
    assert!(!dirs.delete(&second, 0).unwrap());
    assert!(root.path().join("orders-0").exists() && dirs.stray_logs().unwrap().is_empty());

    assert!(dirs.delete(&first, 0).unwrap());
    create(&second, 11).unwrap();
}
