//! Detects the memory limit of the process.

use super::cgroup;
use crate::process::machine::physical_memory_bytes;
use std::fs;
use std::path::Path;

const MIB: u64 = 1024 * 1024;
/// The kernel throttles a process above `memory.high`, which systemd sets for `MemoryHigh=`.
const LIMIT_FILES: [&str; 3] = ["memory.max", "memory.high", "memory.limit_in_bytes"];

/// The smaller of the cgroup limit (v1 or v2) and the physical memory.
pub fn memory_limit_bytes() -> u64 {
    memory_limit_under(Path::new("/"))
}

fn memory_limit_under(root: &Path) -> u64 {
    let machine = machine_bytes(&fs::read_to_string(root.join("proc/meminfo")).unwrap_or_default());
    let files = cgroup::folders(root, "memory")
        .into_iter()
        .flat_map(|group| LIMIT_FILES.map(|name| group.join(name)));
    let limits = files.filter_map(|file| cgroup::numbers(&file)).map(|[bytes]| bytes);
    limits.chain(machine.or_else(physical_memory_bytes)).min().unwrap_or(1024 * MIB)
}

fn machine_bytes(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    Some(line.trim().trim_end_matches("kB").trim().parse::<u64>().ok()? * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cgroup::root;

    #[test]
    fn the_threshold_for_throttling_is_a_limit() {
        let root = root(&[
            ("proc/self/cgroup", "0::/unit\n"),
            ("sys/fs/cgroup/unit/memory.max", "900\n"),
            ("sys/fs/cgroup/unit/memory.high", "700\n"),
        ]);
        assert_eq!(memory_limit_under(root.path()), 700);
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
