//! Finds the control groups that limit this process.

use std::fs;
use std::path::{Path, PathBuf};

/// The folders of the process's groups for `controller` and of their ancestors, in versions 1 and 2. In a container
/// some may not exist, because the container's own group is mounted as the root.
pub(super) fn folders(root: &Path, controller: &str) -> Vec<PathBuf> {
    let memberships = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let mut folders = Vec::new();
    for line in memberships.lines() {
        let fields: Vec<&str> = line.splitn(3, ':').collect();
        let [_, controllers, group] = fields[..] else { continue };
        let mount = match controllers {
            "" => root.join("sys/fs/cgroup"),
            _ if controllers.split(',').any(|name| name == controller) => {
                root.join("sys/fs/cgroup").join(controller)
            }
            _ => continue,
        };
        folders.extend(Path::new(group.trim_start_matches('/')).ancestors().map(|group| mount.join(group)));
    }
    folders
}

/// The numbers in a file of a group. `None` if the file is missing, or has `max` or `-1` for no limit.
pub(super) fn numbers<const N: usize>(file: &Path) -> Option<[u64; N]> {
    let text = fs::read_to_string(file).ok()?;
    let numbers: Option<Vec<u64>> = text.split_whitespace().map(|word| word.parse().ok()).collect();
    numbers?.try_into().ok()
}

#[cfg(test)]
pub(super) fn root(files: &[(&str, &str)]) -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    for (path, content) in files {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    root
}
