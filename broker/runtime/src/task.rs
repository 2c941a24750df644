//! Tasks that may touch a disk. They run on the [`Pool`] if the process has one, and otherwise on Tokio.

use crate::pool::{Pool, Worker};
use crate::simulated::{BoxFuture, THREAD, ThreadRole};
use std::future::poll_fn;

/// Starts a task that runs to its end.
pub fn spawn<R: Send + 'static>(future: impl Future<Output = R> + Send + 'static) {
    match Pool::current() {
        Some(pool) => pool.spawn(future).detach(),
        None => drop(tokio::spawn(without_pool(Box::pin(future)))),
    }
}

/// Moves `future` to the pool, and cancels it when the result is dropped. Use this for what is given to Tokio,
/// whose own tasks run on the thread that polls all sockets and must never wait.
pub fn pooled<R: Send + 'static>(future: impl Future<Output = R> + Send + 'static) -> BoxFuture<R> {
    let future: BoxFuture<R> = Box::pin(future);
    match Pool::current() {
        Some(pool) => Box::pin(pool.spawn(future)),
        None => Box::pin(without_pool(future)),
    }
}

fn without_pool<R>(mut future: BoxFuture<R>) -> impl Future<Output = R> {
    poll_fn(move |cx| ThreadRole::Serving.during(|| future.as_mut().poll(cx)))
}

/// Lets another thread serve the connections until the current task yields, so that it may wait or compute for
/// long. This costs some tens of microseconds.
pub fn hand_off() {
    if !Worker::if_serving(Worker::hand_off) && THREAD.get() == ThreadRole::Serving {
        THREAD.set(ThreadRole::Blocking);
    }
}

/// True in a task whose thread has neither handed off nor been replaced.
pub fn is_serving() -> bool {
    Worker::if_serving(|_| ()) || THREAD.get() == ThreadRole::Serving
}
