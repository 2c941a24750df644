//! The cleaner's settings. All except `log.cleaner.enable` are dynamic.

use ottla_metadata::Image;
use ottla_node::config::BrokerConfig;
use ottla_types::broker_key;
use std::time::Duration;

/// The minimum size of a thread's offset map.
const MIN_KEY_BYTES: u64 = 1 << 20;
/// A slot of 16 bytes, and the slack of a table that grows in steps.
const BYTES_PER_KEY: f64 = 32.0;
/// The marks then cover the records of about 40 full maps.
const MAP_BYTES_PER_MARK_BYTE: usize = 4;
const MIN_BACKOFF: Duration = Duration::from_millis(100);

/// The resource limits of the cleaner.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CleanerSettings {
    /// `log.cleaner.threads`; 0 if `log.cleaner.enable` is false.
    pub threads: usize,
    /// Each thread's share of `log.cleaner.dedupe.buffer.size`.
    pub key_bytes: usize,
    /// The maximum fill ratio of the offset map (`log.cleaner.io.buffer.load.factor`).
    pub load_factor: f64,
    /// Half of each thread's share of `log.cleaner.io.buffer.size`.
    pub buffer_bytes: usize,
    /// `log.cleaner.io.max.bytes.per.second`, of all threads together.
    pub bytes_per_second: f64,
    /// The pause between two scans for dirty logs (`log.cleaner.backoff.ms`).
    pub backoff: Duration,
}

impl CleanerSettings {
    /// The sizes of the key map and of the marks for a pass over `dirty_offsets` that may use `free_bytes`.
    pub fn pass_bytes(&self, dirty_offsets: u64, free_bytes: usize) -> (usize, usize) {
        let needed_bytes = (dirty_offsets as f64 * BYTES_PER_KEY / self.load_factor) as usize;
        let affordable_bytes = free_bytes / (MAP_BYTES_PER_MARK_BYTE + 1) * MAP_BYTES_PER_MARK_BYTE;
        let key_bytes = self.key_bytes.min(needed_bytes).min(affordable_bytes).max(MIN_KEY_BYTES as usize);
        (key_bytes, key_bytes / MAP_BYTES_PER_MARK_BYTE)
    }

    /// Resolves the dynamic settings in `image` over the static ones.
    pub fn of(config: &BrokerConfig, image: &Image) -> Self {
        let count = |key| image.broker_config::<u64>(key, config.node_id, &config.static_settings);
        let real = |key| image.broker_config::<f64>(key, config.node_id, &config.static_settings);
        let enabled = config.settings.get(broker_key!("log.cleaner.enable"));
        let wanted = usize::try_from(count(broker_key!("log.cleaner.threads"))).unwrap_or(usize::MAX);
        let threads = if enabled { wanted.min(MAX_THREADS) } else { 0 };
        let share = |bytes: u64| bytes / threads.max(1) as u64;
        let key_bytes = count(broker_key!("log.cleaner.dedupe.buffer.size"));
        Self {
            threads,
            key_bytes: share(key_bytes).max(MIN_KEY_BYTES) as usize,
            load_factor: real(broker_key!("log.cleaner.io.buffer.load.factor")),
            buffer_bytes: (share(count(broker_key!("log.cleaner.io.buffer.size"))) / 2) as usize,
            bytes_per_second: real(broker_key!("log.cleaner.io.max.bytes.per.second")),
            backoff: Duration::from_millis(count(broker_key!("log.cleaner.backoff.ms"))).max(MIN_BACKOFF),
        }
    }
}

/// Additional threads would only contend with each other.
const MAX_THREADS: usize = 64;
