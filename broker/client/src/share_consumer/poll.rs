//! Asks the leaders for records in rounds, and passes over those that have not answered their last fetch.

use super::{AcquiredRecord, ShareConsumer, leaders};
use crate::client::Backoff;
use crate::error::ClientError;
use ottla_types::ErrorCode;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// The longest wait at the only leader.
const ROUND: Duration = Duration::from_millis(500);
/// The longest wait at one of several leaders, during which a record may arrive at another.
const TURN: Duration = Duration::from_millis(50);
/// The longest pause after the failure of one of several leaders.
const MAX_SHARED_BACKOFF: Duration = Duration::from_millis(200);

type Polled = Result<Vec<AcquiredRecord>, ClientError>;

impl ShareConsumer {
    /// Acquires up to `max_records`, or none if `wait` passes first. Acknowledge them before the next poll.
    ///
    /// A cancelled poll may have acquired records, which [`ShareConsumer::close`] makes available again.
    ///
    /// # Errors
    /// Returns non-retriable errors, such as a deleted topic, a missing permission or a corrupt batch.
    pub async fn poll(
        &mut self,
        max_records: u32,
        wait: Duration,
    ) -> Result<Vec<AcquiredRecord>, ClientError> {
        let started = Instant::now();
        let mut backoff = Backoff::default();
        let mut expired_at = None;
        // The first round does not wait, so that an idle leader does not delay a busy one.
        let mut round = Duration::ZERO;
        loop {
            let earliest_end = Instant::now() + round.min(TURN);
            match self.fetch_round(max_records, round).await {
                Ok(records) if records.is_empty() => backoff = Backoff::default(),
                Err(error) if is_transient(&error) => self.back_off(&mut backoff, error).await,
                done => return done,
            }
            // A round ends at once if no leader can be asked, or if the leaders answer early.
            sleep_until(earliest_end).await;
            round = ROUND.min(wait.saturating_sub(started.elapsed()));
            if round.is_zero() {
                // A slow answer must not look like an empty queue.
                if !self.awaits_leader_since(*expired_at.get_or_insert_with(Instant::now)) {
                    return Ok(Vec::new());
                }
                round = TURN;
            }
        }
    }

    async fn back_off(&self, backoff: &mut Backoff, cause: ClientError) {
        let pause = backoff.wait(&self.client, cause);
        if self.leaders.len() > 1 {
            let _ = timeout(MAX_SHARED_BACKOFF, pause).await;
        } else {
            pause.await;
        }
    }

    fn awaits_leader_since(&self, time: Instant) -> bool {
        self.leaders
            .iter()
            .filter_map(|leader| self.sessions.busy_since(leader.broker))
            .any(|since| since < time)
    }

    /// Asks the leaders in turn until one has records. A leader that fails does not end the round.
    async fn fetch_round(&mut self, max_records: u32, round: Duration) -> Polled {
        self.update_leaders().await?;
        let count = self.leaders.len() as u32;
        let wait = if count > 1 { TURN.min(round / count) } else { round };
        let mut result = Ok(Vec::new());
        for leader in self.leaders.clone() {
            self.leaders.rotate_left(1);
            match self.take_turn(leader, max_records, wait).await {
                Ok(records) if records.is_empty() => {}
                Err(error) if is_transient(&error) => result = Err(error),
                done => return done,
            }
        }
        result
    }

    /// Late answers come first, because their records are already locked.
    async fn take_turn(&mut self, leader: leaders::Leader, max_records: u32, wait: Duration) -> Polled {
        let broker = leader.broker;
        let late = self.collect(broker, max_records, Instant::now()).await?;
        if !late.is_empty() || self.sessions.busy_since(broker).is_some() {
            return Ok(late);
        }
        let overdue_at = self.sessions.start_fetch(leader, max_records, wait);
        self.collect(broker, max_records, overdue_at).await
    }

    /// Takes answers until one has records, or `broker` has answered, or `deadline` has passed.
    async fn collect(&mut self, broker: i32, max_records: u32, mut deadline: Instant) -> Polled {
        let mut result = Ok(Vec::new());
        while let Some(answer) = self.sessions.next_answer(deadline).await {
            self.needs_metadata |= answer.error.is_some();
            if answer.max_records > max_records && answer.records.len() > max_records as usize {
                // An earlier poll has asked for these.
                self.sessions.hand_back(&answer);
            } else if !answer.records.is_empty() {
                return Ok(answer.records);
            } else if let Some(error) = answer.error {
                result = Err(error);
            }
            if self.sessions.busy_since(broker).is_none() {
                deadline = Instant::now();
            }
        }
        result
    }

    async fn update_leaders(&mut self) -> Result<(), ClientError> {
        self.needs_metadata |= self.membership.has_changed();
        // The partitions of a silent leader are about to move.
        self.needs_metadata |=
            self.refreshed_at.elapsed() >= ROUND && self.awaits_leader_since(Instant::now());
        if self.needs_metadata {
            let assigned = self.membership.assignment()?;
            let mut found = leaders::find(&self.client, &self.topics, &assigned).await?;
            found.sort_by_key(|leader| self.leaders.iter().position(|known| known.broker == leader.broker));
            let led: usize = found.iter().map(|leader| leader.partitions.len()).sum();
            self.needs_metadata = led < assigned.len();
            self.refreshed_at = Instant::now();
            self.leaders = found.into();
        }
        self.sessions.close_idle(|broker| self.leaders.iter().all(|leader| leader.broker != broker));
        Ok(())
    }
}

fn is_transient(error: &ClientError) -> bool {
    match error.code() {
        Some(ErrorCode::UnknownTopicOrPartition) => false,
        Some(ErrorCode::FencedStateEpoch) => true,
        _ => error.is_retriable(),
    }
}
