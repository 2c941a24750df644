//! Counts the ready and unready Topics, Users, Groups or Mirrors of all clusters.

use prometheus::{IntGaugeVec, Opts, Registry};
use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

const STATES: [&str; 2] = ["ready", "not_ready"];

/// The gauges `ottla_operator_<kind>s` and `ottla_operator_<kind>s_not_ready`.
pub struct Readiness {
    by_state: IntGaugeVec,
    not_ready: IntGaugeVec,
    /// The numbers for [`STATES`], by cluster key.
    counts: Mutex<HashMap<String, [i64; 2]>>,
}

impl Readiness {
    pub(super) fn register(registry: &Registry, kind: &str) -> Result<Self, prometheus::Error> {
        let name = format!("ottla_operator_{}s", kind.to_lowercase());
        let by_state =
            IntGaugeVec::new(Opts::new(&name, format!("Number of {kind}s by readiness.")), &["state"])?;
        let options =
            Opts::new(format!("{name}_not_ready"), format!("{kind}s of the cluster that are not ready."));
        let not_ready = IntGaugeVec::new(options, &super::CLUSTER_LABELS)?;
        registry.register(Box::new(by_state.clone()))?;
        registry.register(Box::new(not_ready.clone()))?;
        for state in STATES {
            by_state.with_label_values(&[state]).set(0);
        }
        Ok(Self { by_state, not_ready, counts: Mutex::default() })
    }

    /// Sets the numbers of one cluster. If both are zero, its series is removed.
    pub fn set(&self, key: &str, ready: usize, not_ready: usize) {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let numbers = [ready, not_ready].map(|number| i64::try_from(number).unwrap_or(i64::MAX));
        let labels: Vec<&str> = key.splitn(2, '/').collect();
        if ready + not_ready == 0 {
            counts.remove(key);
            _ = self.not_ready.remove_label_values(&labels);
        } else {
            counts.insert(key.to_owned(), numbers);
            self.not_ready.with_label_values(&labels).set(numbers[1]);
        }
        for (index, state) in STATES.into_iter().enumerate() {
            self.by_state
                .with_label_values(&[state])
                .set(counts.values().map(|numbers| numbers[index]).sum());
        }
    }
}
