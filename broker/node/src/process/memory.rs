//! Keeps the resident memory of the process small.

use std::ops::Range;

/// Allocations of at least this size get their own mapping, which `free` unmaps. This is glibc's initial
/// value.
#[cfg(target_env = "gnu")]
const MMAP_THRESHOLD_BYTES: libc::c_int = 128 << 10;

/// Pins glibc's mmap threshold. By default it rises with each large buffer freed, until large buffers live on
/// the heap and their memory is never returned. Steady traffic is unaffected, as its buffers are pooled.
///
/// Also limits the arenas to two more than `serving_threads`, instead of eight for each core of the node. Threads that
/// wait for disks come and go, and each arena that they have used stays near its largest size.
///
/// Call this before starting any thread.
#[cfg_attr(not(target_env = "gnu"), expect(unused_variables, reason = "only glibc is tuned"))]
pub fn tune_allocator(serving_threads: usize) {
    #[cfg(target_env = "gnu")]
    // SAFETY: the calls only set parameters of the allocator, and no other thread is running yet.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES);
        libc::mallopt(
            libc::M_ARENA_MAX,
            libc::c_int::try_from(serving_threads + 2).unwrap_or(libc::c_int::MAX),
        );
    }
}

/// Returns freed memory to the system. glibc keeps it for the thread that freed it, so that large requests on changing
/// threads would otherwise add up.
pub fn release_freed() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the call takes the allocator's own locks and touches only free memory.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// The resident memory of the process that is not backed by files; `None` if `/proc` cannot be read.
pub fn anonymous_bytes() -> Option<usize> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    Some(line.trim().strip_suffix(" kB")?.parse::<usize>().ok()? * 1024)
}

/// Unmaps the executable's code pages; those still in use fault back in. Does nothing without `/proc`.
///
/// Startup touches most of the binary once. Its code is a read-only file mapping, so dropping a page costs at
/// most a minor fault.
pub fn drop_startup_pages() {
    let (Ok(maps), Ok(program)) = (std::fs::read_to_string("/proc/self/maps"), std::env::current_exe())
    else {
        return;
    };
    let Some(program) = program.to_str() else { return };
    for code in maps.lines().filter_map(|line| code_of(line, program)) {
        // SAFETY: a private file mapping that is not writable equals the file, so its pages are reloaded
        // unchanged. A failed call has no effect.
        let _ = unsafe { libc::madvise(code.start as *mut libc::c_void, code.len(), libc::MADV_DONTNEED) };
    }
}

/// Parses a line of `/proc/self/maps` and returns its address range if it maps code of `program`.
fn code_of(line: &str, program: &str) -> Option<Range<usize>> {
    let mut fields = line.split_ascii_whitespace();
    let (addresses, permissions, path) = (fields.next()?, fields.next()?, fields.nth(3)?);
    if permissions != "r-xp" || path != program {
        return None;
    }
    let (start, end) = addresses.split_once('-')?;
    Some(usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_code_mappings_of_the_executable_are_selected() {
        let code = "55d0c000-55d0e000 r-xp 0036b000 fe:00 42                         /opt/ottla";
        assert_eq!(code_of(code, "/opt/ottla"), Some(0x55d0_c000..0x55d0_e000));
        for other in [
            "55d0c000-55d0e000 r-xp 0036b000 fe:00 42                         /lib/libc.so.6",
            "55d0e000-55d0f000 rw-p 0036b000 fe:00 42                         /opt/ottla",
            "55d0e000-55d0f000 r--p 0036b000 fe:00 42                         /opt/ottla",
            "7ffd1000-7ffd3000 r-xp 00000000 00:00 0                          [vdso]",
            "7ffd1000-7ffd3000 rw-p 00000000 00:00 0",
            "",
        ] {
            assert_eq!(code_of(other, "/opt/ottla"), None, "{other}");
        }
    }

    #[test]
    fn the_process_keeps_running_after_its_pages_are_dropped() {
        tune_allocator(2);
        drop_startup_pages();
        assert_eq!("12".parse(), Ok(12));
    }
}
