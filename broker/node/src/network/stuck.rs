//! Disconnects a producer whose write does not return. The connection's own task is inside that write, and the
//! producer would otherwise wait for its timeout although another broker leads by now.

use ottla_runtime::TcpStream;
use parking_lot::Mutex;
use std::os::fd::{AsRawFd, RawFd};
use std::time::Duration;

/// Leaderships have left a hung directory by this time, with the default session timeout.
pub const STUCK_WRITE: Duration = Duration::from_secs(10);

/// The socket of a connection while its task may be appending, with the coarse time at which that began.
#[derive(Debug, Default)]
pub(crate) struct Appending(Mutex<Option<(RawFd, u64)>>);

impl Appending {
    pub fn during<R>(&self, socket: &TcpStream, now_ms: u64, append: impl FnOnce() -> R) -> R {
        let TcpStream::Os(socket) = socket else { return append() };
        *self.0.lock() = Some((socket.as_raw_fd(), now_ms));
        let result = append();
        *self.0.lock() = None;
        result
    }

    pub(crate) fn disconnect_if_stuck(&self, now_ms: u64) {
        let mut appending = self.0.lock();
        if let Some((socket, _)) =
            appending.take_if(|(_, since_ms)| now_ms > *since_ms + STUCK_WRITE.as_millis() as u64)
        {
            // SAFETY: `during` borrows the socket, and cannot return while the lock is held.
            unsafe { libc::shutdown(socket, libc::SHUT_RDWR) };
        }
    }
}
