//! The interface that a simulation implements in place of the operating system.

use std::cell::{Cell, RefCell};
use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::ReadBuf;

pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The sockets and threads of one simulated process.
pub trait Platform {
    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<Arc<dyn Socket>>>;
    fn listen(&self, address: SocketAddr) -> Box<dyn Listener>;
    /// Schedules `work` outside of any task. It runs even if the returned future is dropped.
    fn run_blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<()>;
    /// Runs `main` as a task that is delayed by its own disk operations, as a thread would be.
    fn spawn_thread(&self, main: BoxFuture<()>);
}

/// A listening socket, which closes when it is dropped.
pub trait Listener: Debug + Send + Sync {
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<Arc<dyn Socket>>;
}

/// One end of a non-blocking connection. The methods behave as those of [`crate::TcpStream`].
pub trait Socket: Debug + Send + Sync {
    fn peer_addr(&self) -> SocketAddr;
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<()>;
    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<()>;
    fn queued_bytes(&self) -> usize;
    fn try_read(&self, buffer: &mut ReadBuf<'_>) -> io::Result<()>;
    fn try_write(&self, slices: &[IoSlice<'_>]) -> io::Result<usize>;
    fn shutdown(&self);
    fn set_user_timeout(&self, timeout: Duration);
}

/// The kind of thread on which the current code would run in a real broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ThreadRole {
    /// Polls all sockets and timers, and cannot be replaced.
    Polling,
    /// Runs the tasks of connections.
    Serving,
    /// Delays nothing but its own work.
    Blocking,
}

impl ThreadRole {
    pub fn current() -> Self {
        THREAD.get()
    }

    pub fn during<R>(self, work: impl FnOnce() -> R) -> R {
        let outer = THREAD.replace(self);
        let result = work();
        THREAD.set(outer);
        result
    }
}

thread_local! {
    pub(crate) static THREAD: Cell<ThreadRole> = const { Cell::new(ThreadRole::Blocking) };
    static PLATFORM: RefCell<Option<Rc<dyn Platform>>> = const { RefCell::new(None) };
}

/// Makes `platform` provide the sockets and threads that this thread creates from now on.
pub fn enter(platform: Rc<dyn Platform>) {
    PLATFORM.set(Some(platform));
}

pub(crate) fn platform() -> Option<Rc<dyn Platform>> {
    PLATFORM.with_borrow(Clone::clone)
}
