//! Group commit: the syncs that are requested during one round share the next one.
//!
//! Each log directory has two sequences of rounds. One copies the small appends of leaders and followers to the flush
//! journal. The other syncs segments, which may take much longer.

use super::{Partition, flush};
use ottla_node::process::clock::Clock;
use ottla_replication_core::round_pace::RoundPace;
use ottla_runtime::{pooled, spawn_blocking};
use ottla_storage::LogDir;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The journal is checked after this many rounds, in which it usually grows by a few megabytes at most.
const ROUNDS_PER_CHECK: u64 = 32;
const RENEWAL_PAUSE: Duration = Duration::from_millis(20);

/// Asks for a sync of everything that was appended so far.
#[derive(Debug)]
pub struct FlushRequest {
    replica: Arc<Partition>,
    /// Dropped when the round has ended.
    _waiter: Option<mpsc::Sender<()>>,
}

type Requests = mpsc::UnboundedReceiver<FlushRequest>;

impl Partition {
    /// Schedules a sync of everything appended so far.
    pub fn request_flush(self: &Arc<Self>) {
        let _ = self.outbox.flush.send(FlushRequest { replica: self.clone(), _waiter: None });
    }

    fn fits_journal(&self) -> bool {
        self.lock_unless_hung().is_some_and(|state| state.log().is_ok_and(|log| log.fits_journal()))
    }

    fn log_dir(&self) -> Option<Arc<LogDir>> {
        Some(self.lock_unless_hung()?.log().ok()?.log_dir().clone())
    }
}

/// Syncs the replicas of one stream. Its large appends wait for no other stream, and delay none.
pub async fn flush_followers(replicas: Vec<Arc<Partition>>, clock: Clock) {
    let (small, large): (Vec<_>, Vec<_>) = replicas.into_iter().partition(|replica| replica.fits_journal());
    let (waiter, mut rounds_ended) = mpsc::channel(1);
    for replica in small {
        let _ = replica
            .outbox
            .flush
            .send(FlushRequest { replica: replica.clone(), _waiter: Some(waiter.clone()) });
    }
    drop(waiter);
    if !large.is_empty() {
        let now = clock.now();
        let _ = spawn_blocking(move || flush::flush_all(&large, now)).await;
    }
    rounds_ended.recv().await;
}

/// Serves each of `dir_count` log directories separately, so that none waits for another.
pub async fn flush_on_demand(mut requests: Requests, dir_count: usize, clock: Clock) {
    if dir_count == 1 {
        return flush_directory(requests, clock).await;
    }
    let (mut queues, mut tasks) = (BTreeMap::new(), JoinSet::new());
    while let Some(request) = requests.recv().await {
        let queue = queues.entry(request.replica.dir.load().path.clone()).or_insert_with(|| {
            let (queue, requests) = mpsc::unbounded_channel();
            tasks.spawn(pooled(flush_directory(requests, clock)));
            queue
        });
        let _ = queue.send(request);
    }
}

async fn flush_directory(mut requests: Requests, clock: Clock) {
    let (to_segments, for_segments) = mpsc::unbounded_channel();
    let mut tasks = JoinSet::new();
    tasks.spawn(pooled(sync_segments(for_segments, clock)));
    let (started, mut pace, mut rounds, mut round) = (Instant::now(), RoundPace::default(), 0, Vec::new());
    let sort = |round: &mut Vec<FlushRequest>, from: usize| {
        round.extract_if(from.., |it| !it.replica.fits_journal()).for_each(|it| _ = to_segments.send(it));
    };
    while requests.recv_many(&mut round, usize::MAX).await > 0 {
        sort(&mut round, 0);
        let Some(first) = round.first().map(|request| request.replica.clone()) else { continue };
        if let Some(delay) = pace.begin(started.elapsed()) {
            tokio::time::sleep(delay).await;
            let sorted = round.len();
            round.extend(std::iter::from_fn(|| requests.try_recv().ok()));
            sort(&mut round, sorted);
            pace.handle_waited(round.len());
        }
        run_round(&mut round, clock).await;
        rounds += 1;
        if u64::is_multiple_of(rounds, ROUNDS_PER_CHECK)
            && let Some(log_dir) = first.log_dir().filter(|dir| dir.is_journal_due(clock.wall_ms()))
        {
            while tasks.try_join_next().is_some() {}
            tasks.spawn(pooled(renew_journal(log_dir)));
        }
    }
}

async fn renew_journal(log_dir: Arc<LogDir>) {
    let mut renewal = spawn_blocking(move || log_dir.begin_journal_renewal()).await;
    while let Ok(Some(running)) = renewal {
        tokio::time::sleep(RENEWAL_PAUSE).await;
        renewal = spawn_blocking(move || running.step()).await;
    }
}

async fn sync_segments(mut requests: Requests, clock: Clock) {
    let mut round = Vec::new();
    while requests.recv_many(&mut round, usize::MAX).await > 0 {
        run_round(&mut round, clock).await;
    }
}

async fn run_round(round: &mut Vec<FlushRequest>, clock: Clock) {
    let mut replicas: Vec<_> = round.iter().map(|request| request.replica.clone()).collect();
    replicas.sort_by_key(|replica| replica.id);
    replicas.dedup_by(|one, other| Arc::ptr_eq(one, other));
    let now = clock.now();
    let _ = spawn_blocking(move || flush::flush_all(&replicas, now)).await;
    round.clear();
}
