//! The process's file descriptor limit.

use std::io;

/// The descriptors that are kept for logs and for connections to other brokers, so that idle clients cannot make
/// reads and writes fail: a quarter up to 4,096, and a quarter of those beyond 65,536.
fn reserved(descriptors: u64) -> u64 {
    (descriptors / 4).min(4096) + descriptors.saturating_sub(65_536) / 4
}

/// The connections that a process with `descriptors` may accept.
pub fn connections_within(descriptors: u64) -> usize {
    usize::try_from(descriptors - reserved(descriptors)).unwrap_or(usize::MAX)
}

/// The segment files that may stay open between appends. The rest of the reserve is for files that are in use.
pub fn idle_files_within(descriptors: u64) -> usize {
    usize::try_from(reserved(descriptors).saturating_sub(1024)).unwrap_or(usize::MAX)
}

/// Raises the soft limit as far as possible and returns it. Every connection and log segment needs a
/// descriptor, and the usual soft limit of 1,024 exists only for programs that use `select`.
pub fn raise_descriptor_limit() -> io::Result<u64> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the pointer is to a live rlimit.
    if unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } != 0 {
        return Err(io::Error::last_os_error());
    }
    raise(limit.rlim_cur, limit.rlim_max, |rlim_cur| {
        // SAFETY: the pointer is to a live rlimit.
        unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &libc::rlimit { rlim_cur, ..limit }) == 0 }
    });
    // Unlike the soft limit, this accounts for `kern.maxfilesperproc` on macOS.
    // SAFETY: the call has no arguments and no preconditions.
    u64::try_from(unsafe { libc::getdtablesize() }).map_err(io::Error::other)
}

/// Halves the request until `set` accepts it, because macOS reports an infinite hard limit that it may not grant.
fn raise(soft: u64, hard: u64, mut set: impl FnMut(u64) -> bool) {
    let mut wanted = hard.min(i32::MAX as u64);
    while wanted > soft && !set(wanted) {
        wanted /= 2;
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_hard_limit_that_is_refused_is_approached_and_the_limit_never_falls() {
        for (granted, expected) in [(10_240, 8_191), (300, 256)] {
            let mut soft = 256;
            super::raise(soft, libc::RLIM_INFINITY, |wanted| {
                soft = if wanted <= granted { wanted } else { soft };
                soft == wanted
            });
            assert_eq!(soft, expected);
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_limit_is_the_one_the_system_reports() {
        let limit = super::raise_descriptor_limit().unwrap();
        let limits = std::fs::read_to_string("/proc/self/limits").unwrap();
        let line = limits.lines().find(|line| line.starts_with("Max open files")).unwrap();
        let soft = line.split_whitespace().nth(3).unwrap();
        assert!(soft == limit.to_string() || soft == "unlimited");
    }
}
