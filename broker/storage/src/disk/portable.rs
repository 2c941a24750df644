//! POSIX replacements for the functions of `linux`. They are slower, and give the same durability.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

const ZEROS_BYTES: usize = 64 << 10;

/// POSIX `sync` need not wait for the device, so the caller must sync each file.
pub(super) fn sync_volume(_dir: &Path) -> io::Result<bool> {
    Ok(false)
}

pub(super) fn mount_number(_device: u64) -> Option<u64> {
    None
}

#[cfg(not(target_os = "linux"))]
pub(super) fn open_cached(_path: &Path) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(not(target_os = "linux"))]
pub(super) fn read_cached_at(_file: &File, _buffer: &mut [u8], _position: u64) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(super) fn skip_access_times(_file: &File) {}

/// Only a sync reports the writeback errors of a file.
pub(super) fn check_writeback(file: &File) -> io::Result<()> {
    file.sync_data()
}

pub(super) fn evict(_file: &File, _range: Range<u64>) {}

/// Appends zeros, because `ftruncate` would leave a hole that occupies no space.
pub(super) fn allocate(file: &File, len_bytes: u64) -> io::Result<()> {
    let zeros = vec![0; ZEROS_BYTES];
    for position in (file.metadata()?.len()..len_bytes).step_by(ZEROS_BYTES) {
        let bytes = (len_bytes - position).min(ZEROS_BYTES as u64);
        file.write_all_at(&zeros[..bytes as usize], position)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;

    #[test]
    fn allocation_occupies_blocks_and_keeps_the_content() {
        let file = tempfile::tempfile().unwrap();
        skip_access_times(&file);
        file.write_all_at(b"kept", 0).unwrap();
        allocate(&file, 200_001).unwrap();
        allocate(&file, 2).unwrap();
        let metadata = file.metadata().unwrap();
        assert_eq!(metadata.len(), 200_001);
        assert!(metadata.blocks() * 512 >= 200_001);
        check_writeback(&file).unwrap();
        evict(&file, 0..200_001);
        let mut start = [1; 6];
        file.read_exact_at(&mut start, 0).unwrap();
        assert_eq!(&start, b"kept\0\0");
    }

    #[test]
    fn nothing_is_claimed_about_a_whole_volume() {
        let dir = std::env::temp_dir();
        assert!(!sync_volume(&dir).unwrap());
        assert_eq!(mount_number(dir.metadata().unwrap().dev()), None);
    }
}
