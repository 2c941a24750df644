//! Framed, non-blocking connections on one epoll instance.
//!
//! A turn costs one wait, one read for each readable connection, and one write for each that has output.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::time::Duration;
use std::{mem, ptr};

const HEADER_BYTES: usize = 8;
const MAX_EVENTS: usize = 256;

/// Appends a frame: the body's length, a tag, and the body.
pub fn put_frame(output: &mut Vec<u8>, tag: u32, body: &[u8]) {
    output.extend_from_slice(&(body.len() as u32).to_be_bytes());
    output.extend_from_slice(&tag.to_be_bytes());
    output.extend_from_slice(body);
}

/// Removes the first frame from `input` if it is complete, and returns its tag and body.
pub fn take_frame<'a>(input: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    let (header, rest) = input.split_first_chunk::<HEADER_BYTES>()?;
    let header = u64::from_be_bytes(*header);
    let (body, rest) = rest.split_at_checked((header >> 32) as usize)?;
    *input = rest;
    Some((header as u32, body))
}

struct Connection {
    stream: TcpStream,
    input: Vec<u8>,
    output: Vec<u8>,
}

pub struct Connections {
    epoll: OwnedFd,
    all: Vec<Connection>,
    /// The indexes of the connections that have output.
    unflushed: Vec<usize>,
    buffer: Vec<u8>,
}

impl Connections {
    /// The other methods name a connection by its index in `streams`.
    pub fn new(streams: Vec<TcpStream>) -> io::Result<Self> {
        // SAFETY: nothing else owns the new descriptor.
        let epoll = unsafe { OwnedFd::from_raw_fd(checked(libc::epoll_create1(0))?) };
        let mut all = Vec::new();
        for stream in streams {
            stream.set_nodelay(true)?;
            stream.set_nonblocking(true)?;
            let mut event = libc::epoll_event { events: libc::EPOLLIN as u32, u64: all.len() as u64 };
            // SAFETY: both descriptors are open, and the event outlives the call.
            checked(unsafe {
                libc::epoll_ctl(epoll.as_raw_fd(), libc::EPOLL_CTL_ADD, stream.as_raw_fd(), &mut event)
            })?;
            all.push(Connection { stream, input: Vec::new(), output: Vec::new() });
        }
        Ok(Self { epoll, all, unflushed: Vec::new(), buffer: vec![0; 1 << 20] })
    }

    /// Queues a frame for the next turn.
    pub fn send(&mut self, index: usize, tag: u32, body: &[u8]) {
        if self.all[index].output.is_empty() {
            self.unflushed.push(index);
        }
        put_frame(&mut self.all[index].output, tag, body);
    }

    /// Writes the output, waits, and passes the connection, tag and body of each received frame to `handle`.
    pub fn turn(
        &mut self,
        timeout: Option<Duration>,
        mut handle: impl FnMut(&mut Self, usize, u32, &[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        self.flush()?;
        let timeout = if self.unflushed.is_empty() { timeout } else { Some(Duration::from_millis(1)) };
        let mut events = [libc::epoll_event { events: 0, u64: 0 }; MAX_EVENTS];
        let count = self.wait(&mut events, timeout)?;
        for event in &events[..count] {
            let index = event.u64 as usize;
            let length = self.all[index].stream.read(&mut self.buffer)?;
            if length == 0 {
                return Err(ErrorKind::ConnectionReset.into());
            }
            let mut input = mem::take(&mut self.all[index].input);
            input.extend_from_slice(&self.buffer[..length]);
            let mut rest = &input[..];
            while let Some((tag, body)) = take_frame(&mut rest) {
                handle(self, index, tag, body)?;
            }
            input.drain(..input.len() - rest.len());
            self.all[index].input = input;
        }
        Ok(())
    }

    fn wait(&self, events: &mut [libc::epoll_event], timeout: Option<Duration>) -> io::Result<usize> {
        let timeout = timeout
            .map(|left| libc::timespec { tv_sec: left.as_secs() as _, tv_nsec: left.subsec_nanos().into() });
        let timeout = timeout.as_ref().map_or(ptr::null(), ptr::from_ref);
        // SAFETY: the events and the timeout outlive the call, which writes at most `events.len()` events.
        let count = unsafe {
            libc::epoll_pwait2(
                self.epoll.as_raw_fd(),
                events.as_mut_ptr(),
                events.len() as i32,
                timeout,
                ptr::null(),
            )
        };
        match checked(count) {
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(0),
            count => Ok(count? as usize),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        for &index in &self.unflushed {
            let Connection { stream, output, .. } = &mut self.all[index];
            match stream.write(output) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                written => drop(output.drain(..written?)),
            }
        }
        self.unflushed.retain(|&index| !self.all[index].output.is_empty());
        Ok(())
    }
}

fn checked(result: i32) -> io::Result<i32> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}
