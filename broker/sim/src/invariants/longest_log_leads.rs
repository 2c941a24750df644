//! After a blackout the first leader has what the longest log has or, if a broker is late, what a majority has.

use crate::observation::Observation;
use crate::oracle::Oracle;

/// Checks that leader, and releases the cluster from its promises about the records beyond its log.
pub fn check(oracle: &mut Oracle, observation: &Observation, broken: &mut Vec<String>) {
    let Observation::Leads { partition, broker, log_end_offset: end, .. } = *observation else { return };
    let Some(expected) = oracle.must_survive.remove(&partition) else { return };
    if end < expected {
        broken.push(format!(
            "broker {broker} leads {partition:?} from {end} after a blackout that left {expected} records"
        ));
    }
    oracle.committed.entry(partition).or_default().truncate(usize::try_from(end).unwrap_or(0));
    oracle.promises.retain(|promise| promise.partition != partition || promise.base_offset < end);
}
