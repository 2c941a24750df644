//! Chooses the number of threads from the CPUs and the memory of the container.

use super::cgroup;
use std::num::NonZero;
use std::path::Path;

/// A thread holds up to 5 MiB outside of any budget, for a frame, its decompression and TLS.
const MEMORY_BYTES_PER_THREAD: u64 = 64 << 20;

/// One thread for each CPU that the process may use, as far as the memory allows.
pub fn default_threads(memory_limit_bytes: u64) -> usize {
    let whole_cpus = std::thread::available_parallelism().map_or(1, NonZero::get);
    choose(whole_cpus, cpu_quota(Path::new("/")), memory_limit_bytes)
}

/// `whole_cpus` is the smaller of the allowed cores and the quota, which the standard library rounds down.
fn choose(whole_cpus: usize, quota: Option<f64>, memory_limit_bytes: u64) -> usize {
    let binding_quota = quota.filter(|cpus| cpus.floor() as usize == whole_cpus);
    let cpus = binding_quota.map_or(whole_cpus, |cpus| cpus.ceil() as usize);
    let affordable =
        usize::try_from(memory_limit_bytes.div_ceil(MEMORY_BYTES_PER_THREAD)).unwrap_or(usize::MAX);
    cpus.min(affordable).max(1)
}

/// The tightest quota of the control groups, in CPUs.
fn cpu_quota(root: &Path) -> Option<f64> {
    let quotas = cgroup::folders(root, "cpu").into_iter().filter_map(|group| {
        let [quota, period] = cgroup::numbers(&group.join("cpu.max")).or_else(|| {
            let [quota] = cgroup::numbers(&group.join("cpu.cfs_quota_us"))?;
            let [period] = cgroup::numbers(&group.join("cpu.cfs_period_us"))?;
            Some([quota, period])
        })?;
        Some(quota as f64 / period as f64)
    });
    quotas.reduce(f64::min)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cgroup::root;

    #[test]
    fn a_quota_is_rounded_up_unless_there_are_fewer_cores() {
        assert_eq!(choose(1, Some(1.9), 1 << 30), 2);
        assert_eq!(choose(1, Some(0.1), 1 << 30), 1);
        assert_eq!(choose(2, Some(2.0), 1 << 30), 2);
        assert_eq!(choose(2, Some(7.5), 1 << 30), 2);
    }

    #[test]
    fn the_memory_bounds_the_threads_on_a_large_node() {
        assert_eq!([32, 128, 512, 8_192].map(|mebibytes| choose(64, None, mebibytes << 20)), [1, 2, 8, 64]);
    }

    #[test]
    fn quotas_are_read_in_both_versions() {
        let second = root(&[
            ("proc/self/cgroup", "0::/pod/mine\n"),
            ("sys/fs/cgroup/pod/mine/cpu.max", "max 100000\n"),
            ("sys/fs/cgroup/pod/cpu.max", "150000 100000\n"),
        ]);
        assert_eq!(cpu_quota(second.path()), Some(1.5));
        for (quota, cpus) in [("250000\n", Some(2.5)), ("-1\n", None)] {
            let first = root(&[
                ("proc/self/cgroup", "3:cpu,cpuacct:/docker/1\n"),
                ("sys/fs/cgroup/cpu/cpu.cfs_quota_us", quota),
                ("sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n"),
            ]);
            assert_eq!(cpu_quota(first.path()), cpus);
        }
    }
}
