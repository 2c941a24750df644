//! What the file system of a log directory can do beyond POSIX.

use std::fs::File;
use std::os::unix::fs::FileExt;

const SECTOR_BYTES: u64 = 512;

/// The way to find out whether a read would wait for the device.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum CacheTest {
    /// [`super::DiskFile::read_cached_at`] works.
    #[default]
    Read,
    /// [`super::DiskFile::is_cached`] works.
    Mapping,
    /// The files are in memory, so no read waits.
    Needless,
    Missing,
}

/// The result of [`super::Disk::probe`].
#[derive(Debug, Default)]
pub struct Capabilities {
    pub cache_test: CacheTest,
    /// [`super::DiskFile::is_cached`] works. It tests a large range without copying it, and without reading ahead.
    pub tests_ranges: bool,
    /// A read that waits for the device may block the writes to its file, which [`super::DiskFile::load`] avoids.
    pub reads_block_writes: bool,
    pub device: Option<DeviceCounters>,
    /// One sentence for each missing feature, with its consequence.
    pub lacks: Vec<&'static str>,
}

/// The work that a device has completed in one direction, for all of its users.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Completed {
    pub requests: u64,
    pub bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeviceWork {
    pub reads: Completed,
    /// Includes discards and flushes.
    pub writes: Completed,
}

/// The `stat` file of a block device. It stays open, so that reading it needs no free descriptor.
#[derive(Debug)]
pub struct DeviceCounters(pub(super) File);

impl DeviceCounters {
    /// Reads the kernel's counters, which never waits for the device.
    #[must_use]
    pub fn read(&self) -> Option<DeviceWork> {
        let mut buffer = [0; 512];
        let bytes = self.0.read_at(&mut buffer, 0).ok()?;
        parse_counters(str::from_utf8(&buffer[..bytes]).ok()?)
    }
}

fn parse_counters(line: &str) -> Option<DeviceWork> {
    let fields: Vec<u64> = line.split_whitespace().map(|field| field.parse().ok()).collect::<Option<_>>()?;
    let [reads, _, read_sectors, _, writes, _, written_sectors, ..] = fields[..] else { return None };
    // Linux 4.18 added the discards, and Linux 5.5 the flushes.
    let discards = fields.get(11).unwrap_or(&0);
    let discarded_sectors = fields.get(13).unwrap_or(&0);
    let flushes = fields.get(15).unwrap_or(&0);
    Some(DeviceWork {
        reads: Completed { requests: reads, bytes: read_sectors * SECTOR_BYTES },
        writes: Completed {
            requests: writes + discards + flushes,
            bytes: (written_sectors + discarded_sectors) * SECTOR_BYTES,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_read_in_the_formats_of_old_and_new_kernels() {
        let old = parse_counters("  7 1  2 1  30 1  4 1  0 1 1\n").unwrap();
        assert_eq!(old.reads, Completed { requests: 7, bytes: 1_024 });
        assert_eq!(old.writes, Completed { requests: 30, bytes: 2_048 });
        let new = parse_counters("  7 1  2 1  30 1  4 1  0 1 1  500 1 4 1  9000 1\n").unwrap();
        assert_eq!(new.writes, Completed { requests: 9_530, bytes: 4_096 });
        assert_eq!(parse_counters("7 1 2"), None);
    }
}
