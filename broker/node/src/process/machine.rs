//! The name and the size of this machine, from calls that every Unix has.

use std::ffi::CStr;

pub(crate) fn host_name() -> Option<String> {
    let mut name = [0u8; 256];
    // SAFETY: the buffer is writable for the length that is passed.
    if unsafe { libc::gethostname(name.as_mut_ptr().cast(), name.len()) } != 0 {
        return None;
    }
    Some(CStr::from_bytes_until_nul(&name).ok()?.to_str().ok()?.to_owned())
}

pub(crate) fn physical_memory_bytes() -> Option<u64> {
    // SAFETY: sysconf takes no pointers and has no preconditions.
    let read = |name| u64::try_from(unsafe { libc::sysconf(name) }).ok();
    read(libc::_SC_PHYS_PAGES)?.checked_mul(read(libc::_SC_PAGESIZE)?)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_host_name_is_the_one_that_uname_prints() {
        let printed = std::process::Command::new("uname").arg("-n").output().unwrap().stdout;
        assert_eq!(super::host_name().unwrap().as_bytes(), printed.trim_ascii());
    }
}
