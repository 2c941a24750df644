//! Tells when the program behind stdout has read what was written to it.
//!
//! A write to a pipe or a socket only fills a buffer of the kernel, which is discarded if the reader exits.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::FileTypeExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// No event says that a buffer has become empty, so it is polled, with pauses that double.
const FIRST_PAUSE: Duration = Duration::from_micros(50);
/// A reader that is waiting takes a record sooner than the shortest sleep ends.
const BUSY_WAIT: Duration = Duration::from_micros(200);
const MAX_PAUSE: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct Pipe {
    file: File,
    is_socket: bool,
}

/// Writes to stdout, and waits until a pipe is read. A slow reader does not block heartbeats and renewals.
pub(super) async fn print(pipe: Option<Arc<Pipe>>, bytes: Vec<u8>) -> anyhow::Result<()> {
    let written = tokio::task::spawn_blocking(move || {
        let mut out = io::stdout().lock();
        out.write_all(&bytes)?;
        out.flush()?;
        pipe.map_or(Ok(()), |pipe| pipe.wait_until_read())
    });
    Ok(written.await??)
}

impl Pipe {
    /// Returns `None` for a file or a terminal, which keeps what was written.
    pub(super) fn of_stdout() -> io::Result<Option<Self>> {
        let file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let kind = file.metadata()?.file_type();
        Ok((kind.is_fifo() || kind.is_socket()).then_some(Self { file, is_socket: kind.is_socket() }))
    }

    /// Blocks until the buffer is empty. Fails with `BrokenPipe` if the reader leaves something unread.
    fn wait_until_read(&self) -> io::Result<()> {
        let began = Instant::now();
        let mut pause = FIRST_PAUSE;
        loop {
            // A reader may take the last byte and exit between these two calls, so their order matters.
            let has_left = self.events()? & (libc::POLLERR | libc::POLLHUP) != 0;
            if self.unread_bytes()? == 0 {
                // A socket empties its buffer when the reader leaves, and reports the loss as an error.
                let was_discarded = self.is_socket && self.events()? & libc::POLLERR != 0;
                return if was_discarded { Err(ErrorKind::BrokenPipe.into()) } else { Ok(()) };
            }
            if has_left {
                return Err(ErrorKind::BrokenPipe.into());
            }
            if began.elapsed() < BUSY_WAIT {
                std::thread::yield_now();
            } else {
                std::thread::sleep(pause);
                pause = (pause * 2).min(MAX_PAUSE);
            }
        }
    }

    fn events(&self) -> io::Result<libc::c_short> {
        let mut polled = libc::pollfd { fd: self.file.as_raw_fd(), events: libc::POLLOUT, revents: 0 };
        // SAFETY: `polled` is one valid entry.
        while unsafe { libc::poll(&raw mut polled, 1, 0) } < 0 {
            let error = io::Error::last_os_error();
            if error.kind() != ErrorKind::Interrupted {
                return Err(error);
            }
        }
        Ok(polled.revents)
    }

    #[cfg(target_os = "linux")]
    fn unread_bytes(&self) -> io::Result<u64> {
        let request = if self.is_socket { libc::TIOCOUTQ } else { libc::FIONREAD };
        let mut bytes: libc::c_int = 0;
        // SAFETY: both requests write one `int`.
        if unsafe { libc::ioctl(self.file.as_raw_fd(), request, &raw mut bytes) } < 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(bytes.unsigned_abs().into())
    }

    /// macOS reports the content of a pipe as its size.
    #[cfg(not(target_os = "linux"))]
    fn unread_bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }
}
