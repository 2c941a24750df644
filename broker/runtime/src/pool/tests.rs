use super::Pool;
use crate::{hand_off, is_serving, pooled, spawn};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Barrier};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

fn run<R: Send + 'static>(threads: usize, main: impl Future<Output = R> + Send + 'static) -> R {
    let (sender, result) = std::sync::mpsc::channel();
    std::thread::spawn(move || sender.send(Pool::run(threads, main).unwrap()));
    result.recv_timeout(Duration::from_secs(60)).expect("the pool is stuck")
}

#[test]
fn blocked_tasks_stop_neither_other_tasks_nor_timers() {
    for is_announced in [true, false] {
        let still_serving = run(1, async move {
            let barrier = Arc::new(Barrier::new(9));
            let wait = |_| {
                let barrier = barrier.clone();
                pooled(async move {
                    assert!(is_serving());
                    if is_announced {
                        hand_off();
                    }
                    barrier.wait();
                    is_serving()
                })
            };
            let tasks: Vec<_> = (0..8).map(wait).collect();
            tokio::time::sleep(Duration::from_millis(20)).await;
            barrier.wait();
            let mut count = 0;
            for task in tasks {
                count += usize::from(task.await);
            }
            count
        });
        assert_eq!(still_serving, 0);
    }
}

#[test]
fn a_task_that_always_yields_does_not_starve_timers() {
    let is_done = Arc::new(AtomicBool::new(false));
    let flag = is_done.clone();
    run(1, async move {
        let seen = flag.clone();
        spawn(async move {
            while !seen.load(Relaxed) {
                tokio::task::yield_now().await;
            }
        });
        tokio::time::sleep(Duration::from_millis(5)).await;
        flag.store(true, Relaxed);
    });
    assert!(is_done.load(Relaxed));
}

#[test]
fn no_wake_up_from_another_thread_is_lost() {
    for threads in [1, 4] {
        let (sender, mut receiver) = mpsc::channel(1);
        std::thread::spawn(move || (0..5_000_u64).try_for_each(|number| sender.blocking_send(number)));
        let sum = run(threads, async move {
            let mut sum = 0;
            while let Some(number) = receiver.recv().await {
                if number % 3 == 0 {
                    hand_off();
                }
                sum += pooled(async move { number }).await;
            }
            sum
        });
        assert_eq!(sum, 12_497_500);
    }
}

#[test]
fn dropping_a_pooled_future_cancels_its_task() {
    let is_cancelled = run(1, async {
        let (mut sender, receiver) = oneshot::channel::<()>();
        drop(pooled(async move { sender.closed().await }));
        receiver.await.is_err()
    });
    assert!(is_cancelled);
}

#[test]
fn a_cancelled_task_can_be_awaited_in_the_middle_of_a_poll() {
    let has_ended = run(1, async {
        let has_ended = Arc::new(AtomicBool::new(false));
        let flag = has_ended.clone();
        let (begun, beginning) = oneshot::channel();
        let mut tasks = tokio::task::JoinSet::new();
        tasks.spawn(pooled(async move {
            hand_off();
            begun.send(()).unwrap();
            std::thread::sleep(Duration::from_millis(200));
            flag.store(true, Relaxed);
            std::future::pending::<()>().await;
        }));
        beginning.await.unwrap();
        tasks.shutdown().await;
        crate::until_cancelled_tasks_end().await;
        has_ended.load(Relaxed)
    });
    assert!(has_ended);
}

#[test]
fn connections_are_spread_over_the_shards_of_the_present_size() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let shards = run(2, async {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut clients = Vec::new();
        for threads in [16, 16, 16, 16, 5, 5, 4] {
            Pool::set_threads(threads).unwrap();
            clients.push(tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
            let accepted = crate::TcpStream::Os(listener.accept().await.unwrap().0);
            let serve = |mut stream: crate::TcpStream| async move {
                stream.read_u8().await.unwrap();
                stream.write_u8(super::current_shard() as u8).await.unwrap();
            };
            crate::spawn_connection(accepted, serve).unwrap();
        }
        let mut shards = Vec::new();
        for mut client in clients {
            client.write_u8(0).await.unwrap();
            shards.push(client.read_u8().await.unwrap());
        }
        shards
    });
    assert_eq!(shards, [1, 2, 3, 0, 1, 0, 0]);
}

fn thread_name() -> String {
    std::thread::current().name().unwrap().to_owned()
}

#[test]
fn a_task_stays_on_a_bulk_thread_until_it_waits() {
    for (threads, expected) in [(1, "ottla-worker"), (2, "ottla-bulk"), (9, "ottla-bulk")] {
        let names = run(threads, async {
            crate::move_to_bulk_thread().await;
            let moved = thread_name();
            tokio::task::yield_now().await;
            let yielded = thread_name();
            let spawned = pooled(async { thread_name() }).await;
            // A wait that ends during the same turn counts as a yield.
            while thread_name() != "ottla-worker" {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            [moved, yielded, spawned]
        });
        assert_eq!(names, [expected, expected, "ottla-worker"]);
    }
}

#[test]
fn the_only_serving_thread_hands_off_before_bulk_work() {
    let is_serving = run(1, async {
        crate::move_to_bulk_thread().await;
        crate::is_serving()
    });
    assert!(!is_serving);
}

#[test]
fn a_bulk_thread_that_blocks_is_replaced() {
    let is_last = run(2, async {
        let barrier = Arc::new(Barrier::new(2));
        let [first, second] = [barrier.clone(), barrier].map(|barrier| {
            pooled(async move {
                crate::move_to_bulk_thread().await;
                barrier.wait().is_leader()
            })
        });
        [first.await, second.await]
    });
    assert_ne!(is_last[0], is_last[1]);
}
