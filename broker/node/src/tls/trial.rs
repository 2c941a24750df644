//! The state of a question that only the other nodes can answer: whether connections to them work with some stores.

use ottla_security::tls::{Stores, TlsError};
use ottla_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

/// An answer is renewed at this interval while it is needed, because the files of the other nodes change too.
const REPEAT_INTERVAL: Duration = Duration::from_secs(5);

/// The result of connecting to one node with the renewed stores, and with those in use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    ServesRenewed,
    ServesOnlyRenewed,
    RefusesOnlyRenewed(String),
    /// The renewal cannot make this link worse.
    RefusesBoth,
    Silent,
}

/// Fails if the renewed stores break a link, or if one of the `awaited` nodes has not responded.
pub(super) fn conclude(
    responses: &BTreeMap<BrokerId, Response>,
    awaited: &BTreeSet<BrokerId>,
) -> Result<(), String> {
    for (node, response) in responses {
        if let Response::RefusesOnlyRenewed(cause) = response {
            return Err(format!("a trial connection to node {node} fails: {cause}"));
        }
    }
    // A silent node is fenced only by a quorum, which may need the renewal to mend a link.
    if responses.values().any(|response| *response == Response::ServesOnlyRenewed) {
        return Ok(());
    }
    match awaited.iter().find(|node| responses.get(node) == Some(&Response::Silent)) {
        Some(node) => Err(format!("node {node} does not respond to a trial connection, which is repeated")),
        None => Ok(()),
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    Accepted,
    Pending,
    Refused(TlsError),
}

impl Verdict {
    pub fn refusal(&self) -> Option<TlsError> {
        if let Self::Refused(error) = self { Some(error.clone()) } else { None }
    }
}

pub(super) struct Trial {
    /// The setting of the store that is tried.
    key: &'static str,
    stores: Option<Stores>,
    answer: Option<(SystemTime, Result<(), String>)>,
}

impl Trial {
    pub const fn new(key: &'static str) -> Self {
        Self { key, stores: None, answer: None }
    }

    /// Takes the result of the local checks, which is the stores to try if they need a trial.
    pub fn decide(&mut self, checked: Result<Option<Stores>, TlsError>) -> Verdict {
        let stores = checked.clone().ok().flatten();
        if self.stores != stores {
            self.stores = stores;
            self.answer = None;
        }
        match (checked, &self.answer) {
            (Err(error), _) => Verdict::Refused(error),
            (Ok(None), _) | (_, Some((_, Ok(())))) => Verdict::Accepted,
            (_, Some((_, Err(reason)))) => {
                Verdict::Refused(TlsError { key: self.key, reason: reason.clone() })
            }
            (_, None) => Verdict::Pending,
        }
    }

    /// The stores to try now.
    pub fn due(&self, now: SystemTime) -> Option<Stores> {
        let is_recent =
            |(at, _): &(SystemTime, _)| now.duration_since(*at).is_ok_and(|age| age < REPEAT_INTERVAL);
        self.stores.clone().filter(|_| !self.answer.as_ref().is_some_and(is_recent))
    }

    /// Ignores the result for other stores than the current ones.
    pub fn record(&mut self, tried: &Stores, result: &Result<(), String>, now: SystemTime) {
        if self.stores.as_ref() == Some(tried) {
            self.answer = Some((now, result.clone()));
        }
    }
}
