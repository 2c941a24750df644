//! The process's file descriptor limit.

use std::io;

/// The connections that a process with `descriptors` may accept. A quarter, and at most 4,096, is kept for
/// logs and for connections to other brokers, so that idle clients cannot make reads and writes fail.
pub fn connections_within(descriptors: u64) -> usize {
    usize::try_from(descriptors - (descriptors / 4).min(4096)).unwrap_or(usize::MAX)
}

/// Raises the soft limit to the hard limit and returns it. Every connection and log segment needs a
/// descriptor, and the usual soft limit of 1,024 exists only for programs that use `select`.
pub fn raise_descriptor_limit() -> io::Result<u64> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the pointer is to a live rlimit.
    if unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } != 0 {
        return Err(io::Error::last_os_error());
    }
    if limit.rlim_cur < limit.rlim_max {
        limit.rlim_cur = limit.rlim_max;
        // SAFETY: the pointer is to a live rlimit.
        if unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit) } != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(limit.rlim_cur)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_limit_is_the_one_the_system_reports() {
        let limit = super::raise_descriptor_limit().unwrap();
        let limits = std::fs::read_to_string("/proc/self/limits").unwrap();
        let line = limits.lines().find(|line| line.starts_with("Max open files")).unwrap();
        let soft = line.split_whitespace().nth(3).unwrap();
        assert!(soft == limit.to_string() || soft == "unlimited");
    }
}
