//! Lets short work take a core from long work at once.
//!
//! Since Linux 6.12, a thread that wakes up preempts one with a longer time slice. Unlike a priority, a slice does
//! not change a thread's share of the CPU, and can be set back without privileges.

use crate::simulated::platform;
use std::time::Duration;

/// Twice the longest default.
#[cfg(target_os = "linux")]
const LONG_SLICE_NS: u64 = 6_000_000;

/// Runs `work`, for which no request waits, with long time slices. Other systems and older kernels just run it.
pub fn with_long_slices<R>(work: impl FnOnce() -> R) -> R {
    #[cfg(target_os = "linux")]
    let _restore = linux::SliceChange::to(LONG_SLICE_NS);
    work()
}

/// Makes long work give up its core after each step.
///
/// Long slices are not enough for that. A thread that has just had its share preempts nothing before the next timer
/// tick, and many kernels interrupt no system call. A yield returns at once in the first case, so this sleeps.
#[derive(Debug, Default)]
pub struct Pauses {
    bytes_since_pause: usize,
}

impl Pauses {
    /// Copying this much takes about a tenth of a millisecond.
    pub const STEP_BYTES: usize = 256 << 10;
    const PAUSE: Duration = Duration::from_micros(20);

    /// Follows the work on `bytes`. It may block, so the caller must hold no lock.
    pub fn count(&mut self, bytes: usize) {
        self.bytes_since_pause += bytes;
        if self.bytes_since_pause >= Self::STEP_BYTES && platform().is_none() {
            self.bytes_since_pause = 0;
            std::thread::sleep(Self::PAUSE);
        }
    }
}

#[cfg(target_os = "linux")]
mod linux {
    /// Restores the thread's attributes when it is dropped.
    pub(super) struct SliceChange(libc::sched_attr);

    impl SliceChange {
        /// Returns `None` if the system refuses, or if the administrator has chosen another policy.
        pub(super) fn to(slice_ns: u64) -> Option<Self> {
            let before =
                attributes().filter(|found| found.sched_policy.cast_signed() == libc::SCHED_OTHER)?;
            set_attributes(&libc::sched_attr { sched_runtime: slice_ns, ..before }).then(|| Self(before))
        }
    }

    impl Drop for SliceChange {
        fn drop(&mut self) {
            set_attributes(&self.0);
        }
    }

    pub(super) fn attributes() -> Option<libc::sched_attr> {
        // SAFETY: the structure consists of integers, and the kernel writes at most the given size.
        unsafe {
            let mut found: libc::sched_attr = std::mem::zeroed();
            let status = libc::syscall(libc::SYS_sched_getattr, 0, &raw mut found, size_of_val(&found), 0);
            (status == 0).then_some(found)
        }
    }

    fn set_attributes(attributes: &libc::sched_attr) -> bool {
        // SAFETY: the kernel reads the size that it has itself written into the structure.
        unsafe { libc::syscall(libc::SYS_sched_setattr, 0, std::ptr::from_ref(attributes), 0) == 0 }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn only_the_slice_changes_and_only_during_the_work() {
        let current = || linux::attributes().map(|found| (found.sched_nice, found.sched_runtime));
        let before = current();
        // Older kernels report no slice.
        let expected = before.map(|(nice, slice_ns)| (nice, if slice_ns == 0 { 0 } else { LONG_SLICE_NS }));
        assert_eq!(with_long_slices(current), expected);
        assert_eq!(current(), before);
    }
}
