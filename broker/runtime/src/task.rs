//! Tasks that may touch a disk. They run on the [`Pool`] if the process has one, and otherwise on Tokio.

use crate::pool::{Pool, Shard, Worker};
use crate::simulated::{BoxFuture, THREAD, ThreadRole};
use crate::{TcpStream, clock};
use std::future::poll_fn;
use std::io;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use tokio::sync::watch;

/// Starts a task that runs to its end, on the shard of the caller.
pub fn spawn<R: Send + 'static>(future: impl Future<Output = R> + Send + 'static) {
    spawn_on(Pool::home(), future);
}

/// Like [`spawn`], on the shard whose turn it is. Use this for a busy task that opens its own sockets.
pub fn spawn_anywhere<R: Send + 'static>(future: impl Future<Output = R> + Send + 'static) {
    spawn_on(Pool::next_shard(), future);
}

/// Like [`spawn_anywhere`], for the task of a connection that the caller has accepted.
///
/// # Errors
/// Fails, and closes the connection, if the other shard cannot poll a further socket.
pub fn spawn_connection<F>(stream: TcpStream, serve: impl FnOnce(TcpStream) -> F) -> io::Result<()>
where
    F: Future<Output = ()> + Send + 'static,
{
    let shard = Pool::next_shard();
    let stream = match (shard, stream) {
        (Some(shard), TcpStream::Os(socket)) if !shard.is_current() => {
            let socket = socket.into_std()?;
            TcpStream::Os(shard.adopt(|| tokio::net::TcpStream::from_std(socket))?)
        }
        (_, stream) => stream,
    };
    spawn_on(shard, serve(stream));
    Ok(())
}

fn spawn_on<R: Send + 'static>(
    shard: Option<&'static Shard>,
    future: impl Future<Output = R> + Send + 'static,
) {
    match shard {
        Some(shard) => shard.spawn(future).detach(),
        None => drop(tokio::spawn(without_pool(Box::pin(future)))),
    }
}

/// Moves `future` to the pool, and cancels it when the result is dropped. Use this for what is given to Tokio,
/// whose own tasks run on the thread that polls all sockets and must never wait.
///
/// A poll that is in progress outlasts the cancellation; see [`until_cancelled_tasks_end`].
pub fn pooled<R: Send + 'static>(future: impl Future<Output = R> + Send + 'static) -> BoxFuture<R> {
    let future: BoxFuture<R> = Box::pin(future);
    let Some(shard) = Pool::home() else { return Box::pin(without_pool(future)) };
    let cancellation = Cancellation { pool: shard.pool, mark: Arc::default() };
    let mark = cancellation.mark.clone();
    let task = shard.spawn(async move {
        let _mark = mark;
        future.await
    });
    Box::pin(async move {
        let _cancellation = cancellation;
        task.await
    })
}

/// When dropped, makes a task count as cancelled for as long as that still holds the mark.
struct Cancellation {
    pool: &'static Pool,
    mark: Arc<OnceLock<watch::Receiver<()>>>,
}

impl Drop for Cancellation {
    fn drop(&mut self) {
        self.mark.get_or_init(|| self.pool.cancelled.subscribe());
    }
}

/// Waits until no future of [`pooled`] exists whose result has been dropped.
pub async fn until_cancelled_tasks_end() {
    if let Some(shard) = Pool::home() {
        shard.pool.cancelled.closed().await;
    }
}

fn without_pool<R>(mut future: BoxFuture<R>) -> impl Future<Output = R> {
    poll_fn(move |cx| ThreadRole::Serving.during(|| future.as_mut().poll(cx)))
}

/// Lets another thread serve the connections until the current task yields, so that it may wait or compute for
/// long. This costs some tens of microseconds.
pub fn hand_off() {
    clock::forget();
    if !Worker::if_serving(Worker::hand_off) && THREAD.get() == ThreadRole::Serving {
        THREAD.set(ThreadRole::Blocking);
    }
}

/// Continues the task on a thread for bulk work until it next waits. Unlike those of [`hand_off`], such threads are
/// no more numerous than the cores, and give way to the serving threads. A pool without them hands off instead.
pub async fn move_to_bulk_thread() {
    poll_fn(|cx| poll_bulk_thread(cx)).await;
    if Shard::of_this_thread().is_some_and(|shard| !shard.is_bulk()) {
        hand_off();
    }
}

/// Like [`move_to_bulk_thread`], for a future that is written by hand. This never hands off, because a future is
/// also polled when it has nothing to do.
pub fn poll_bulk_thread(cx: &Context<'_>) -> Poll<()> {
    if !Shard::send_task_to_bulk_shard() {
        return Poll::Ready(());
    }
    cx.waker().wake_by_ref();
    Poll::Pending
}

/// True in a task whose thread has neither handed off nor been replaced.
pub fn is_serving() -> bool {
    Worker::if_serving(|_| ()) || THREAD.get() == ThreadRole::Serving
}

/// Precedes work that rarely waits or takes long. If it does, its thread is replaced within milliseconds.
pub fn watch_closely() {
    Worker::if_serving(|worker| worker.shard.pool.watchdog.alert());
}
