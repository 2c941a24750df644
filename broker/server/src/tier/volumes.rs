//! Follows the free space of the log directories, and the rate at which tiered logs would use it up.

use ottla_storage::LogDirDescription;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The rate is an average over about this time.
const RATE_WINDOW_MS: f64 = 300_000.0;
/// A volume is tight if less than a fifth of it is free, and less than this.
const AMPLE_BYTES: u64 = 10 << 30;

#[derive(Debug, Default)]
pub(super) struct Volume {
    /// The free and the total bytes, if the volume is online and has a size.
    space: Option<(u64, u64)>,
    is_usable: bool,
    is_full: bool,
    /// The growth of the tiered logs and the time that it took. Both fade at the same pace.
    grown_bytes: f64,
    elapsed_ms: f64,
    /// The closed segments whose records are all in the bucket.
    uploaded_bytes: u64,
}

impl Volume {
    fn reserve_bytes(&self) -> u64 {
        self.space.map_or(0, |(_, total_bytes)| (total_bytes / 5).min(AMPLE_BYTES))
    }

    /// True if uploaded records must make room, whatever their local retention is.
    pub fn is_tight(&self) -> bool {
        self.is_full || self.space.is_some_and(|(free_bytes, _)| free_bytes < self.reserve_bytes())
    }

    /// The most uploaded bytes that a log may keep, if the volume is tight. At first, two objects remain for the readers
    /// of recent records. That can be too much with many logs, and it keeps the whole segment before those bytes.
    pub fn spared_bytes(&self, object_bytes: u64) -> Option<u64> {
        let is_critical = self.space.is_some_and(|(free_bytes, _)| free_bytes < self.reserve_bytes() / 2);
        self.is_tight().then_some(if is_critical { 0 } else { 2 * object_bytes })
    }

    pub fn count_log(&mut self, grown_bytes: u64, uploaded_bytes: u64) {
        self.grown_bytes += grown_bytes as f64;
        self.uploaded_bytes += uploaded_bytes;
    }

    /// The cache leaves half of the reserve free, so it is empty long before the directory counts as full.
    fn cache_bytes(&self, configured_bytes: u64, used_bytes: u64) -> u64 {
        const WITHOUT_SIZE: (u64, u64) = (AMPLE_BYTES, AMPLE_BYTES);
        let (free_bytes, total_bytes) = self.space.unwrap_or(WITHOUT_SIZE);
        let wanted_bytes = if configured_bytes == 0 { total_bytes / 10 } else { configured_bytes };
        wanted_bytes.min((free_bytes + used_bytes).saturating_sub(self.reserve_bytes() / 2))
    }

    fn seconds_until_full(&self) -> Option<u64> {
        let (free_bytes, _) = self.space?;
        let room_bytes = if self.is_full { 0 } else { free_bytes + self.uploaded_bytes };
        let bytes_per_second = self.grown_bytes / self.elapsed_ms * 1_000.0;
        (self.is_full || bytes_per_second >= 1.0).then_some((room_bytes as f64 / bytes_per_second) as u64)
    }
}

#[derive(Debug, Default)]
pub(super) struct Volumes {
    by_path: BTreeMap<PathBuf, Volume>,
    measured_ms: Option<u64>,
}

impl Volumes {
    /// Precedes each pass over the logs.
    pub fn measure(&mut self, dirs: Vec<LogDirDescription>, now_ms: u64) {
        let step_ms = self.measured_ms.replace(now_ms).map_or(0, |before_ms| now_ms - before_ms) as f64;
        let kept = (-step_ms / RATE_WINDOW_MS).exp();
        for dir in dirs.into_iter().filter(|dir| dir.takes_partitions) {
            let volume = self.by_path.entry(dir.path).or_default();
            *volume = Volume {
                space: u64::try_from(dir.free_bytes).ok().zip(u64::try_from(dir.total_bytes).ok()),
                is_usable: dir.offline.is_none() && !dir.full,
                is_full: dir.full,
                grown_bytes: volume.grown_bytes * kept,
                elapsed_ms: volume.elapsed_ms * kept + step_ms,
                uploaded_bytes: 0,
            };
        }
    }

    pub fn of(&mut self, path: &Path) -> Option<&mut Volume> {
        self.by_path.get_mut(path)
    }

    /// The first directory that can hold the cache, and the size that the cache may have there.
    pub fn place_cache(
        &self,
        configured_bytes: u64,
        used_bytes: u64,
        is_hung: impl Fn(&Path) -> bool,
    ) -> Option<(&Path, u64)> {
        let (path, volume) = self.by_path.iter().find(|(path, volume)| volume.is_usable && !is_hung(path))?;
        Some((path, volume.cache_bytes(configured_bytes, used_bytes)))
    }

    pub fn tight_dirs(&self) -> Vec<PathBuf> {
        self.by_path.iter().filter(|(_, volume)| volume.is_tight()).map(|(path, _)| path.clone()).collect()
    }

    pub fn seconds_until_full(&self) -> Option<u64> {
        self.by_path.values().filter_map(Volume::seconds_until_full).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(free_bytes: u64) -> Volume {
        Volume { space: Some((free_bytes, 10_000)), elapsed_ms: 10_000.0, ..Volume::default() }
    }

    #[test]
    fn the_forecast_counts_uploaded_records_as_free_space() {
        let mut volume = volume(4_000);
        assert_eq!(volume.seconds_until_full(), None);
        volume.count_log(500, 1_000);
        assert_eq!(volume.seconds_until_full(), Some(100));
    }

    #[test]
    fn logs_keep_less_as_the_volume_fills() {
        let spared = [2_000, 1_999, 1_000, 999].map(|free_bytes| volume(free_bytes).spared_bytes(8));
        assert_eq!(spared, [None, Some(16), Some(16), Some(0)]);
    }

    #[test]
    fn the_cache_shrinks_as_the_volume_fills() {
        assert_eq!(
            [5_000, 1_200, 700].map(|free_bytes| volume(free_bytes).cache_bytes(0, 300)),
            [1_000, 500, 0]
        );
        assert_eq!([2_000, 1_999].map(|free_bytes| volume(free_bytes).is_tight()), [false, true]);
    }
}
