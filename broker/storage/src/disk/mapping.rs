//! Tests and fills the page cache through a temporary mapping, which takes no lock of the file system.
//!
//! The mapped memory is never accessed, so a truncated file or a failed device cannot raise `SIGBUS`.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;

/// A read up to this size is a lookup, for which reading ahead would waste the device's bandwidth.
const LOOKUP_BYTES: u64 = 8 << 10;

struct Mapping {
    address: *mut libc::c_void,
    bytes: usize,
}

impl Mapping {
    fn new(file: &File, range: &Range<u64>, flags: libc::c_int) -> io::Result<Self> {
        let start = range.start - range.start % page_bytes() as u64;
        let bytes = usize::try_from(range.end - start).map_err(io::Error::other)?;
        let offset = libc::off_t::try_from(start).map_err(io::Error::other)?;
        let flags = libc::MAP_SHARED | flags;
        // SAFETY: the kernel chooses an unused address, and the descriptor is open.
        match unsafe {
            libc::mmap(std::ptr::null_mut(), bytes, libc::PROT_READ, flags, file.as_raw_fd(), offset)
        } {
            libc::MAP_FAILED => Err(io::Error::last_os_error()),
            address => Ok(Self { address, bytes }),
        }
    }

    fn advise(&self, advice: libc::c_int) -> io::Result<()> {
        // SAFETY: the range is this mapping, to which no reference exists.
        match unsafe { libc::madvise(self.address, self.bytes, advice) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: the range is this mapping, to which no reference exists.
        unsafe { libc::munmap(self.address, self.bytes) };
    }
}

fn page_bytes() -> usize {
    // SAFETY: the call has no preconditions, and cannot fail for this name.
    unsafe { libc::sysconf(libc::_SC_PAGESIZE) as usize }
}

/// True if the page cache has every page of `range`, which must not be empty.
pub(super) fn is_cached(file: &File, range: &Range<u64>) -> io::Result<bool> {
    let mapping = Mapping::new(file, range, 0)?;
    let mut pages = vec![0_u8; mapping.bytes.div_ceil(page_bytes())];
    // SAFETY: `pages` has one byte for each page of the mapping.
    match unsafe { libc::mincore(mapping.address, mapping.bytes, pages.as_mut_ptr()) } {
        0 => Ok(pages.iter().all(|page| page & 1 == 1)),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Waits until the page cache has the pages of `range`. Fails at the first page that cannot be read.
pub(super) fn load(file: &File, range: &Range<u64>) -> io::Result<()> {
    let mapping = Mapping::new(file, range, 0)?;
    let is_lookup = range.end - range.start <= LOOKUP_BYTES;
    mapping.advise(if is_lookup { libc::MADV_RANDOM } else { libc::MADV_SEQUENTIAL })?;
    match mapping.advise(libc::MADV_POPULATE_READ) {
        // Before Linux 5.14, only a new mapping can be populated. It takes no advice, and always reads ahead.
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
            Mapping::new(file, range, libc::MAP_POPULATE).map(drop)
        }
        populated => populated,
    }
}
