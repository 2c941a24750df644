//! Follows the limits of the container, which change when a pod is resized in place, and returns freed memory to it.

use ottla_node::config::{BrokerConfig, default_threads, memory_limit_bytes};
use ottla_node::process::memory;
use ottla_runtime::Pool;
use ottla_types::broker_key;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(5);
/// Freed memory is returned once in this many intervals,
const INTERVALS_PER_RELEASE: u64 = 12;
/// and whenever the process has grown by this fraction of its limit.
const RELEASE_DIVISOR: usize = 32;

/// Runs until the task is aborted.
pub(super) async fn follow(config: Arc<BrokerConfig>) {
    let mut threads = config.worker_threads;
    let mut released_at_bytes = 0;
    for round in 1..u64::MAX {
        ottla_runtime::beat::sleep(INTERVAL).await;
        resize(&config, &mut threads);
        let threshold_bytes = released_at_bytes + config.memory.limit_bytes() / RELEASE_DIVISOR;
        let has_grown = memory::anonymous_bytes().is_some_and(|bytes| bytes > threshold_bytes);
        if has_grown || round.is_multiple_of(INTERVALS_PER_RELEASE) {
            ottla_runtime::hand_off();
            memory::release_freed();
            released_at_bytes = memory::anonymous_bytes().unwrap_or(released_at_bytes);
        }
    }
}

fn resize(config: &BrokerConfig, threads: &mut usize) {
    let is_unset = |key| config.settings.get::<u64>(key) == 0;
    let old_bytes = config.memory.limit_bytes() as u64;
    let read = || {
        let bytes =
            if is_unset(broker_key!("ottla.memory.bytes")) { memory_limit_bytes() } else { old_bytes };
        let count =
            if is_unset(broker_key!("ottla.worker.threads")) { default_threads(bytes) } else { *threads };
        (bytes, count)
    };
    let (memory_bytes, count) = read();
    if (memory_bytes, count) == (old_bytes, *threads) {
        return;
    }
    // A file that could not be opened for lack of descriptors looks like the absence of a limit.
    let can_read = memory::anonymous_bytes().is_some();
    if can_read && read() == (memory_bytes, count) {
        tracing::info!(memory_bytes, threads = count, "the container was resized");
        config.memory.resize(usize::try_from(memory_bytes).unwrap_or(usize::MAX));
        if let Err(error) = Pool::set_threads(count) {
            tracing::warn!(%error, "cannot start further threads; restart the broker to use them");
        }
        *threads = count;
    }
}
