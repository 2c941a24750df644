//! Decides whether the operator is ready, which requires the Lease and all watches to work.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// A source may fail for this long, because watches expire and API servers restart routinely.
const GRACE: Duration = Duration::from_secs(15);

/// The sources that do not work, by their descriptions.
#[derive(Debug, Default)]
pub struct Health(Mutex<BTreeMap<String, Failure>>);

#[derive(Debug)]
struct Failure {
    counts_from: Instant,
    message: String,
}

impl Health {
    fn failures(&self) -> MutexGuard<'_, BTreeMap<String, Failure>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The operator is unready until `source` works for the first time.
    pub(crate) fn starts(&self, source: &str) {
        self.failures().insert(
            source.to_owned(),
            Failure { counts_from: Instant::now(), message: "starting".to_owned() },
        );
    }

    pub(crate) fn works(&self, source: &str) {
        self.failures().remove(source);
    }

    pub(crate) fn fails(&self, source: &str, error: &impl Display) {
        let (mut failures, message) = (self.failures(), error.to_string());
        let before = failures.get(source);
        if before.is_none_or(|before| before.message != message) {
            tracing::warn!(%error, "{source} failed, retrying");
        }
        let counts_from = before.map_or(Instant::now() + GRACE, |before| before.counts_from);
        failures.insert(source.to_owned(), Failure { counts_from, message });
    }

    /// The reasons why the operator is not ready.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let failures = self.failures();
        let lasting = failures.iter().filter(|(_, failure)| failure.counts_from <= Instant::now());
        lasting.map(|(source, failure)| format!("{source}: {}", failure.message)).collect()
    }
}
