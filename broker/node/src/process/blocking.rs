//! Runs CPU-heavy work without delaying the other connections of a worker thread.

/// Calls `work` on this thread. If it `is_heavy`, the thread's other tasks move to another thread first, which costs
/// some tens of microseconds. Unlike `spawn_blocking`, this keeps the order of a connection's requests.
pub fn run_if<R>(is_heavy: bool, work: impl FnOnce() -> R) -> R {
    if is_heavy {
        ottla_runtime::hand_off();
    }
    work()
}
