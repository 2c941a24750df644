//! Work that blocks on the disk and must stay off the network threads.

use crate::simulated::platform;
use std::io;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// Runs `work` on Tokio's blocking pool. Dropping the handle does not cancel it.
pub fn spawn_blocking<R: Send + 'static>(work: impl FnOnce() -> R + Send + 'static) -> JoinHandle<R> {
    let Some(platform) = platform() else { return tokio::task::spawn_blocking(work) };
    let (sender, result) = oneshot::channel();
    let completed = platform.run_blocking(Box::new(move || _ = sender.send(work())));
    tokio::spawn(async move {
        completed.await;
        result.await.expect("completed work has a result")
    })
}

/// A handle to the thread of [`spawn_thread`]. Dropping it detaches the thread.
#[derive(Debug)]
pub struct Thread(oneshot::Receiver<()>);

impl Thread {
    /// Waits until the thread has returned or panicked.
    pub async fn join(self) {
        let _ = self.0.await;
    }
}

/// Runs `main`, which may block, on a dedicated thread.
///
/// The thread drives its own timers, so overloaded network threads cannot delay them. It has no I/O driver:
/// tasks that use sockets must be spawned through a handle of the main runtime.
///
/// # Errors
/// Fails if the operating system cannot create the thread.
pub fn spawn_thread(name: &str, main: impl Future<Output = ()> + Send + 'static) -> io::Result<Thread> {
    let (running, finished) = oneshot::channel();
    let main = Box::pin(async move {
        main.await;
        drop(running);
    });
    if let Some(platform) = platform() {
        platform.spawn_thread(main);
    } else {
        std::thread::Builder::new().name(name.to_owned()).spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
            runtime.expect("a runtime without I/O needs no system resources").block_on(main);
        })?;
    }
    Ok(Thread(finished))
}
