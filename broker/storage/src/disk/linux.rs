//! The file system calls that only Linux has. `portable` has the same functions for other systems.

pub(super) use super::mapping::{is_cached, load};
use super::{CacheTest, Capabilities, DeviceCounters, is_unsupported};
use std::fs::{self, File};
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

const MAX_FOLIO_BYTES: u64 = 2 << 20;

// The magic numbers of `statfs`.
const EXT4: u32 = 0xEF53;
const XFS: u32 = 0x5846_5342;
const BTRFS: u32 = 0x9123_683E;
const TMPFS: u32 = 0x0102_1994;
const OVERLAYFS: u32 = 0x794C_7630;

/// Network and FUSE file systems may implement `syncfs` as less than an `fsync` of every file.
const SYNCFS_FILE_SYSTEMS: [u32; 4] = [EXT4, XFS, BTRFS, TMPFS];

fn file_system_of(file: &File) -> io::Result<u32> {
    Ok(rustix::fs::fstatfs(file)?.f_type as u32)
}

pub(super) fn probe(sample: &File) -> io::Result<Capabilities> {
    let file_system = file_system_of(sample)?;
    let cache_test = if file_system == TMPFS { CacheTest::Needless } else { find_cache_test(sample)? };
    let counters = File::open(format!("{}/stat", sysfs_entry(sample.metadata()?.dev()))).map(DeviceCounters);
    // A device whose statistics are turned off reports zeros.
    let device = counters.ok().filter(|it| it.read().is_some_and(|work| work.writes.requests > 0));
    let mut lacks = Vec::new();
    if !SYNCFS_FILE_SYSTEMS.contains(&file_system) {
        lacks.push("no reliable syncfs, so files are synced one by one");
    } else if check_writeback(sample).is_err_and(|error| is_unsupported(&error)) {
        lacks.push("no sync_file_range, so files are synced one by one");
    }
    // An overlay does not name the file system below it, which may be XFS.
    let reads_block_writes = file_system == XFS || file_system == OVERLAYFS && !has_ext4_extents(sample);
    let tests_ranges =
        cache_test == CacheTest::Mapping || cache_test == CacheTest::Read && mappings_show_cache(sample)?;
    Ok(Capabilities { cache_test, tests_ranges, reads_block_writes, device, lacks })
}

/// An overlay passes on the attributes of its files, and XFS never sets this one.
fn has_ext4_extents(file: &File) -> bool {
    const FS_EXTENT_FL: u32 = 0x0008_0000;
    rustix::fs::ioctl_getflags(file).is_ok_and(|flags| flags.bits() & FS_EXTENT_FL != 0)
}

fn find_cache_test(sample: &File) -> io::Result<CacheTest> {
    sample.read_exact_at(&mut [0], 0)?;
    if read_cached_at(sample, &mut [0], 0).is_ok() {
        return Ok(CacheTest::Read);
    }
    Ok(if mappings_show_cache(sample)? { CacheTest::Mapping } else { CacheTest::Missing })
}

/// The first byte of `sample` must have been read.
fn mappings_show_cache(sample: &File) -> io::Result<bool> {
    // ZFS reads past the page cache, and gVisor calls every page cached, so both answers are tested.
    let absent = sample.metadata()?.len() + MAX_FOLIO_BYTES;
    let finds_cached = matches!(is_cached(sample, &(0..1)), Ok(true));
    let finds_absent = matches!(is_cached(sample, &(absent..absent + 1)), Ok(false));
    Ok(finds_cached && finds_absent)
}

fn sysfs_entry(device: u64) -> String {
    format!("/sys/dev/block/{}:{}", rustix::fs::major(device), rustix::fs::minor(device))
}

pub(super) fn sync_volume(dir: &Path) -> io::Result<bool> {
    let dir = File::open(dir)?;
    if !SYNCFS_FILE_SYSTEMS.contains(&file_system_of(&dir)?) {
        return Ok(false);
    }
    match rustix::fs::syncfs(&dir).map_err(io::Error::from) {
        Err(error) if is_unsupported(&error) => return Ok(false),
        synced => synced?,
    }
    // Without a journal, ext4 writes inodes after its cache flush; this sync flushes the device's cache
    // again.
    dir.sync_all()?;
    Ok(true)
}

/// Distinguishes the mounts of a block device, but not their bind mounts into containers. ext4 and XFS create a
/// directory in sysfs for each mount, and sysfs does not reuse inode numbers.
pub(super) fn mount_number(device: u64) -> Option<u64> {
    let target = fs::read_link(sysfs_entry(device)).ok()?;
    let name = target.file_name()?;
    let entry = |kind: &str| fs::metadata(Path::new("/sys/fs").join(kind).join(name)).ok();
    ["ext4", "xfs"].into_iter().find_map(entry).map(|entry| entry.ino())
}

pub(super) fn open_cached(path: &Path) -> io::Result<File> {
    use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
    Ok(openat2(CWD, path, OFlags::RDWR | OFlags::CLOEXEC, Mode::empty(), ResolveFlags::CACHED)?.into())
}

pub(super) fn read_cached_at(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    let flags = rustix::io::ReadWriteFlags::NOWAIT;
    Ok(rustix::io::preadv2(file, &mut [io::IoSliceMut::new(buffer)], position, flags)?)
}

pub(super) fn skip_access_times(file: &File) {
    // Even with `relatime`, the first read after each append would update the inode. Only the file's owner
    // may set this flag, and a refusal costs nothing but that update.
    let _ = rustix::fs::fcntl_setfl(file, rustix::fs::OFlags::NOATIME);
}

pub(super) fn check_writeback(file: &File) -> io::Result<()> {
    // `syncfs` reports an error once for the whole file system, and not at all before Linux 5.8. This call
    // reports the file's own error and starts no I/O.
    // SAFETY: the descriptor is open for as long as `file` lives.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WAIT_BEFORE) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

pub(super) fn evict(file: &File, range: Range<u64>) {
    // The kernel keeps a folio that the range covers only in part, so consecutive ranges must overlap.
    let start = range.start - range.start % MAX_FOLIO_BYTES;
    if let Some(len) = NonZeroU64::new(range.end - start) {
        let _ = rustix::fs::fadvise(file, start, Some(len), rustix::fs::Advice::DontNeed);
    }
}

pub(super) fn allocate(file: &File, len_bytes: u64) -> io::Result<()> {
    let len = libc::off_t::try_from(len_bytes).map_err(io::Error::other)?;
    // SAFETY: the descriptor is open for as long as `file` lives.
    match unsafe { libc::posix_fallocate(file.as_raw_fd(), 0, len) } {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code)),
    }
}
