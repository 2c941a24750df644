//! Follows the free space of the log directories, and the rate at which tiered logs would use it up.
//!
//! No record leaves a disk during an outage of the bucket, so the room for one is made beforehand.

use ottla_storage::{LogDirDescription, SpareSegment};
use ottla_types::{Offset, TopicIdPartition};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The rate is an average over about this time.
const RATE_WINDOW_MS: f64 = 300_000.0;
/// A volume is tight if less than a fifth of it is free, and less than this.
const AMPLE_BYTES: u64 = 10 << 30;

/// The offset below which each log makes room.
pub(super) type Surplus = BTreeMap<TopicIdPartition, Offset>;

#[derive(Debug, Default)]
pub(super) struct Volume {
    /// The free and the total bytes, if the volume is online and has a size.
    space: Option<(u64, u64)>,
    is_usable: bool,
    is_full: bool,
    /// The growth of the tiered logs and the time that it took. Both fade at the same pace.
    grown_bytes: f64,
    elapsed_ms: f64,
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

    /// The bytes that are missing for a third of the volume to be free. While 10 GiB are free, the volume counts only
    /// with its free space and the `spare_bytes` of the tiered logs, so that other data does not drive those out.
    pub fn shortage_bytes(&self, spare_bytes: u64) -> u64 {
        let Some((free_bytes, total_bytes)) = self.space else { return 0 };
        let share_bytes = free_bytes.saturating_add(spare_bytes) / 3;
        (total_bytes / 3).min(share_bytes.max(AMPLE_BYTES)).saturating_sub(free_bytes)
    }

    /// Chooses the oldest segments that end the shortage, and returns the offset up to which each log gives them up.
    pub fn surplus(&self, logs: Vec<(TopicIdPartition, Vec<SpareSegment>)>) -> Surplus {
        let mut segments = Vec::new();
        for (id, spare) in logs {
            // A log shrinks only from its front, so no segment counts as older than those before it.
            let mut modified_ms = i64::MIN;
            for segment in spare {
                modified_ms = modified_ms.max(segment.modified_ms);
                segments.push((id, SpareSegment { modified_ms, ..segment }));
            }
        }
        segments.sort_by_key(|(_, segment)| segment.modified_ms);
        let spare_bytes = segments.iter().map(|(_, segment)| segment.size_bytes).sum();
        let mut missing_bytes = self.shortage_bytes(spare_bytes);
        let mut surplus = Surplus::new();
        for (id, segment) in segments {
            if missing_bytes == 0 {
                break;
            }
            missing_bytes = missing_bytes.saturating_sub(segment.size_bytes);
            surplus.insert(id, segment.end_offset);
        }
        surplus
    }

    pub fn count_growth(&mut self, grown_bytes: u64) {
        self.grown_bytes += grown_bytes as f64;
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
        let room_bytes = if self.is_full { 0 } else { free_bytes };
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

    /// The volumes that may have a shortage, depending on their logs.
    pub fn filling(&self) -> impl Iterator<Item = (&PathBuf, &Volume)> {
        self.by_path.iter().filter(|(_, volume)| volume.shortage_bytes(u64::MAX) > 0)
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
    fn the_forecast_counts_only_the_free_space() {
        let mut volume = volume(4_000);
        assert_eq!(volume.seconds_until_full(), None);
        volume.count_growth(500);
        assert_eq!(volume.seconds_until_full(), Some(80));
    }

    #[test]
    fn a_third_stays_free_but_other_data_does_not_drive_the_logs_from_a_large_volume() {
        let shortage_gib = |free: u64, total: u64, spare: u64| {
            Volume { space: Some((free << 30, total << 30)), ..Volume::default() }.shortage_bytes(spare << 30)
                >> 30
        };
        assert_eq!([shortage_gib(4, 12, 8), shortage_gib(3, 12, 9), shortage_gib(3, 12, 1)], [0, 1, 1]);
        assert_eq!([shortage_gib(300, 900, 600), shortage_gib(240, 900, 660)], [0, 60]);
        assert_eq!(
            [shortage_gib(60, 900, 3), shortage_gib(60, 900, 150), shortage_gib(9, 900, 3)],
            [0, 10, 1]
        );
    }

    #[test]
    fn the_oldest_segments_of_all_logs_make_room_and_no_more_than_is_needed() {
        let log = |partition, times: [i64; 3]| {
            let segments = (1..).zip(times).map(|(end_offset, modified_ms)| SpareSegment {
                end_offset,
                size_bytes: 100,
                modified_ms,
            });
            (TopicIdPartition { topic_id: ottla_types::TopicId::default(), partition }, segments.collect())
        };
        let ends = |free_bytes| {
            let surplus = volume(free_bytes).surplus(vec![log(0, [20, 0, 50]), log(1, [10, 30, 40])]);
            Vec::from_iter(surplus.into_iter().map(|(id, end_offset)| (id.partition, end_offset)))
        };
        assert_eq!(ends(3_333), []);
        assert_eq!(ends(3_332), [(1, 1)]);
        assert_eq!(ends(3_033), [(0, 2), (1, 1)]);
        assert_eq!(ends(0), [(0, 3), (1, 3)]);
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
