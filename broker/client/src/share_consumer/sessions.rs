//! Keeps one session for each leader, and runs its fetches as tasks, so that a silent leader can be left waiting.
//!
//! A session is either idle or owned by one task. Its next task starts only after that one was collected.

use super::acquired::{self, Acquired};
use super::leaders::Leader;
use super::membership::Member;
use super::session::Session;
use super::{AcquiredRecord, CLOSE_TIMEOUT};
use crate::client::Client;
use crate::error::ClientError;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

/// The other leaders are asked when a response is this late.
const PATIENCE: Duration = Duration::from_secs(1);

/// The result of a task. It can have records from one partition and an error from another.
#[derive(Debug, Default)]
pub(super) struct Answer {
    pub(super) records: Vec<AcquiredRecord>,
    pub(super) error: Option<ClientError>,
    /// The limit of the fetch.
    pub(super) max_records: u32,
    broker: i32,
    session: Option<Session>,
    elapsed: Duration,
}

#[derive(Debug)]
pub(super) struct Sessions {
    client: Client,
    member: Member,
    idle: BTreeMap<i32, Session>,
    tasks: JoinSet<Answer>,
    /// The start of each broker's task.
    busy_since: BTreeMap<i32, Instant>,
    /// A leader whose records came too late gets more time for its next fetch. A slow leader would otherwise have
    /// them handed back again and again, which uses up their deliveries.
    extra_patience: BTreeMap<i32, Duration>,
}

impl Sessions {
    pub(super) fn new(client: Client, member: Member) -> Self {
        Self {
            client,
            member,
            idle: BTreeMap::new(),
            tasks: JoinSet::new(),
            busy_since: BTreeMap::new(),
            extra_patience: BTreeMap::new(),
        }
    }

    pub(super) fn idle(&mut self, broker: i32) -> Option<&mut Session> {
        self.idle.get_mut(&broker)
    }

    pub(super) fn busy_since(&self, broker: i32) -> Option<Instant> {
        self.busy_since.get(&broker).copied()
    }

    /// Starts a fetch from a leader that is not busy, and returns the time from which it is overdue.
    pub(super) fn start_fetch(&mut self, leader: Leader, max_records: u32, wait: Duration) -> Instant {
        let broker = leader.broker;
        let started = Instant::now();
        let client = self.client.clone();
        let member = self.member.clone();
        let open = self.idle.remove(&broker).filter(|session| !session.is_disconnected());
        self.busy_since.insert(broker, started);
        self.tasks.spawn(async move {
            let connected = match open {
                Some(session) => Ok(session),
                None => Session::connect(&client, &leader, member).await,
            };
            let mut session = match connected {
                Ok(session) => session,
                Err(error) => return Answer { broker, error: Some(error), ..Answer::default() },
            };
            let Acquired { records, error, .. } = fetch(&mut session, &leader, max_records, wait).await;
            Answer { records, error, max_records, broker, session: Some(session), elapsed: started.elapsed() }
        });
        started + wait + PATIENCE + self.extra_patience.remove(&broker).unwrap_or_default()
    }

    /// Returns the result of any task that ends before `deadline`. Cancel safe.
    pub(super) async fn next_answer(&mut self, deadline: Instant) -> Option<Answer> {
        let joined = if deadline <= Instant::now() {
            self.tasks.try_join_next()?
        } else {
            timeout_at(deadline, self.tasks.join_next()).await.ok()??
        };
        let mut answer = joined.ok()?;
        self.busy_since.remove(&answer.broker);
        if let Some(session) = answer.session.take() {
            self.idle.insert(answer.broker, session);
        }
        Some(answer)
    }

    /// Makes the records of a late answer available again. Unlike a release, closing their session is no failure.
    pub(super) fn hand_back(&mut self, answer: &Answer) {
        if !answer.records.is_empty() {
            self.extra_patience.insert(answer.broker, 2 * answer.elapsed);
            self.close_idle(|broker| broker == answer.broker);
        }
    }

    /// Starts to close the idle sessions with the selected brokers, which may be unreachable.
    pub(super) fn close_idle(&mut self, is_selected: impl Fn(i32) -> bool) {
        for (broker, session) in self.idle.extract_if(.., |broker, _| is_selected(*broker)) {
            self.busy_since.insert(broker, Instant::now());
            self.tasks.spawn(async move {
                let _ = timeout(CLOSE_TIMEOUT, session.close()).await;
                Answer { broker, ..Answer::default() }
            });
        }
    }

    /// Closes each session as soon as its fetch has ended.
    pub(super) async fn close(mut self) {
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        self.close_idle(|_| true);
        while self.next_answer(deadline).await.is_some() {
            self.close_idle(|_| true);
        }
    }
}

async fn fetch(session: &mut Session, leader: &Leader, max_records: u32, wait: Duration) -> Acquired {
    let partitions = leader.partitions.keys().copied().collect();
    let mut acquired = match session.fetch(partitions, max_records, wait).await {
        Ok(response) => acquired::decode(leader, response),
        Err(error) => return Acquired { error: Some(error), ..Acquired::default() },
    };
    if !acquired.undeliverable.is_empty() {
        // After a failure these offsets are acquired again.
        let _ = session.acknowledge(std::mem::take(&mut acquired.undeliverable)).await;
    }
    acquired
}
