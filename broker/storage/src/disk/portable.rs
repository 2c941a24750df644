//! The functions of `linux` for other systems. Most are unsupported, and their callers then use slower POSIX calls.

use super::{CacheTest, Capabilities};
use std::fs::File;
use std::io::{self, ErrorKind::Unsupported};
use std::ops::Range;
use std::path::Path;

pub(super) fn probe(_sample: &File) -> io::Result<Capabilities> {
    Ok(Capabilities { cache_test: CacheTest::Missing, ..Capabilities::default() })
}

/// POSIX `sync` need not wait for the device, so the caller must sync each file.
pub(super) fn sync_volume(_dir: &Path) -> io::Result<bool> {
    Ok(false)
}

pub(super) fn mount_number(_device: u64) -> Option<u64> {
    None
}

pub(super) fn open_cached(_path: &Path) -> io::Result<File> {
    Err(Unsupported.into())
}

pub(super) fn read_cached_at(_file: &File, _buffer: &mut [u8], _position: u64) -> io::Result<usize> {
    Err(Unsupported.into())
}

pub(super) fn is_cached(_file: &File, _range: &Range<u64>) -> io::Result<bool> {
    Err(Unsupported.into())
}

pub(super) fn load(_file: &File, _range: &Range<u64>) -> io::Result<()> {
    Err(Unsupported.into())
}

pub(super) fn skip_access_times(_file: &File) {}

pub(super) fn check_writeback(_file: &File) -> io::Result<()> {
    Err(Unsupported.into())
}

pub(super) fn evict(_file: &File, _range: Range<u64>) {}

pub(super) fn allocate(_file: &File, _len_bytes: u64) -> io::Result<()> {
    Err(Unsupported.into())
}
