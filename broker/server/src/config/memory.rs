//! Detects the memory limit of the process.

use crate::process::machine::physical_memory_bytes;
use std::fs;
use std::path::Path;

const MIB: u64 = 1024 * 1024;

/// The smaller of the cgroup limit (v1 or v2) and the physical memory.
pub fn memory_limit_bytes() -> u64 {
    memory_limit_under(Path::new("/"))
}

fn memory_limit_under(root: &Path) -> u64 {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let machine = machine_bytes(&fs::read_to_string(root.join("proc/meminfo")).unwrap_or_default());
    let limits = groups.lines().flat_map(|line| cgroup_limits(root, line));
    limits.chain(machine.or_else(physical_memory_bytes)).min().unwrap_or(1024 * MIB)
}

/// The limits of the cgroup in a line of `/proc/self/cgroup` and of its ancestors. In a container the path
/// may not exist, because the container's cgroup is mounted as the root.
fn cgroup_limits(root: &Path, line: &str) -> Vec<u64> {
    let mut fields = line.splitn(3, ':').skip(1);
    let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else { return Vec::new() };
    let (mount, file) = match controllers {
        "" => (root.join("sys/fs/cgroup"), "memory.max"),
        "memory" => (root.join("sys/fs/cgroup/memory"), "memory.limit_in_bytes"),
        _ => return Vec::new(),
    };
    let group = Path::new(path.trim_start_matches('/'));
    let read = |group: &Path| fs::read_to_string(mount.join(group).join(file)).ok()?.trim().parse().ok();
    group.ancestors().filter_map(read).collect()
}

fn machine_bytes(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    Some(line.trim().trim_end_matches("kB").trim().parse::<u64>().ok()? * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, content) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        root
    }

    #[test]
    fn the_tightest_limit_of_all_cgroups_applies() {
        let root = root(&[
            ("proc/self/cgroup", "0::/pods/mine\n"),
            ("proc/meminfo", "MemTotal:  8000 kB\n"),
            ("sys/fs/cgroup/pods/mine/memory.max", "max\n"),
            ("sys/fs/cgroup/pods/memory.max", "4096000\n"),
        ]);
        assert_eq!(memory_limit_under(root.path()), 4_096_000);
    }

    #[test]
    fn physical_memory_applies_without_a_cgroup_limit() {
        let root = root(&[("proc/self/cgroup", "0::/\n"), ("proc/meminfo", "MemTotal:  8000 kB\n")]);
        assert_eq!(memory_limit_under(root.path()), 8_192_000);
    }

    #[test]
    fn physical_memory_is_known_without_proc() {
        assert_eq!(Some(memory_limit_under(root(&[]).path())), physical_memory_bytes());
    }

    #[test]
    fn cgroup_v1_is_supported() {
        let root = root(&[
            ("proc/self/cgroup", "5:cpu:/x\n4:memory:/docker/1\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "500\n"),
        ]);
        assert_eq!(memory_limit_under(root.path()), 500);
    }
}
