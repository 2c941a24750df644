//! The requests that a shard has not answered yet. `T` identifies a requester for the driver.
//!
//! Every request is answered exactly once and within a fixed time, which bounds these queues.

use super::Sequence;
use super::request::{Request, Response};
use ottla_types::ErrorCode;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// A request that waits until the previous operation on its transactional id has finished.
#[derive(Debug)]
pub(super) struct Parked<T> {
    pub token: T,
    pub request: Request,
    /// The position in the order of arrival, which is also the order of the deadlines.
    pub ticket: u64,
    pub deadline_ms: u64,
}

/// A response that waits until the state that it discloses is committed.
#[derive(Debug)]
pub(super) struct Held<T> {
    pub token: T,
    pub response: Response,
    pub sequence: Sequence,
    pub deadline_ms: u64,
}

#[derive(Debug)]
pub(super) struct Waiting<T> {
    parked: BTreeMap<(Arc<str>, u64), Parked<T>>,
    /// The deadline and id of each parked request, by ticket.
    tickets: BTreeMap<u64, (u64, Arc<str>)>,
    /// The held responses, ordered by deadline.
    held: VecDeque<Held<T>>,
    /// The responses that the driver may send.
    pub ready: Vec<(T, Response)>,
}

impl<T> Waiting<T> {
    pub const fn new() -> Self {
        Self { parked: BTreeMap::new(), tickets: BTreeMap::new(), held: VecDeque::new(), ready: Vec::new() }
    }

    pub fn park(&mut self, parked: Parked<T>) {
        let id = parked.request.transactional_id.clone();
        self.tickets.insert(parked.ticket, (parked.deadline_ms, id.clone()));
        self.parked.insert((id, parked.ticket), parked);
    }

    /// Takes the requests for `id` in their order of arrival.
    pub fn unpark(&mut self, id: &Arc<str>) -> Vec<Parked<T>> {
        let parked = self.parked.extract_if((id.clone(), 0)..=(id.clone(), u64::MAX), |_, _| true);
        parked.map(|(_, parked)| parked).inspect(|parked| _ = self.tickets.remove(&parked.ticket)).collect()
    }

    pub fn hold(&mut self, held: Held<T>) {
        self.held.push_back(held);
    }

    /// Releases the responses that depend only on changes up to `committed`.
    pub fn release(&mut self, committed: Sequence) {
        self.take_held(|held| held.sequence <= committed, None);
    }

    /// Fails the responses that depend on changes after `appended`.
    pub fn fail_after(&mut self, appended: Sequence, error: ErrorCode) {
        self.take_held(|held| held.sequence > appended, Some(error));
    }

    fn take_held(&mut self, is_due: impl Fn(&Held<T>) -> bool, error: Option<ErrorCode>) {
        for _ in 0..self.held.len() {
            match self.held.pop_front() {
                Some(held) if is_due(&held) => {
                    self.ready.push((held.token, error.map_or(held.response, Err)))
                }
                other => self.held.extend(other),
            }
        }
    }

    /// Fails the requests whose deadline has passed, with errors that every client retries.
    pub fn expire(&mut self, now_ms: u64) {
        while let Some(held) = self.held.pop_front_if(|held| held.deadline_ms <= now_ms) {
            self.ready.push((held.token, Err(ErrorCode::CoordinatorNotAvailable)));
        }
        while let Some(first) = self.tickets.first_entry().filter(|first| first.get().0 <= now_ms) {
            let (ticket, (_, id)) = first.remove_entry();
            let parked = self.parked.remove(&(id, ticket));
            self.ready.extend(parked.map(|parked| (parked.token, Err(ErrorCode::ConcurrentTransactions))));
        }
    }

    pub fn next_deadline(&self) -> Option<u64> {
        let parked = self.tickets.first_key_value().map(|(_, (deadline_ms, _))| *deadline_ms);
        parked.into_iter().chain(self.held.front().map(|held| held.deadline_ms)).min()
    }
}
