//! The conditions that show which losses the cluster survives, now and after a scale-down. They only repeat the
//! answers of `ottla_metadata::tolerance`, and no other condition depends on them.

use crate::cluster::ClusterStatus;
use crate::conditions::set_or_unknown;
use crate::observed::Observed;
use crate::plan::{Plan, ToleranceLoss};
use ottla_metadata::tolerance::{Finding, findings};
use ottla_types::tolerance::{Cause, Tolerance};

/// Whether a condition is true, if that is known, its reason, and its message.
type Answer = (Option<bool>, &'static str, String);

pub(super) fn update(status: &mut ClusterStatus, observed: &Observed<'_>, plan: &Plan) {
    let at_risk = plan.tolerance_loss.clone().map(|loss| match loss {
        ToleranceLoss::Known(message) => (Some(true), "ScaleDown", message),
        ToleranceLoss::Unknown(message) => (None, "ScaleDown", message),
    });
    for (kind, answer) in [("ZoneTolerant", Some(zone_tolerant(observed))), ("ToleranceAtRisk", at_risk)] {
        match answer {
            Some((is_true, reason, message)) => {
                set_or_unknown(
                    &mut status.conditions,
                    kind,
                    is_true,
                    reason,
                    &message,
                    status.observed_generation,
                );
            }
            None => status.conditions.retain(|condition| condition.type_ != kind),
        }
    }
}

fn zone_tolerant(observed: &Observed<'_>) -> Answer {
    match observed.brokers.as_ref().map(|view| &view.tolerance) {
        Err(error) | Ok(Some(Err(error))) => (None, "BrokersUnreachable", error.clone()),
        Ok(None) => (None, "BrokersUnreachable", "the brokers were not asked".to_owned()),
        Ok(Some(Ok(tolerance))) => of_answer(tolerance),
    }
}

fn of_answer(tolerance: &Tolerance) -> Answer {
    // While racks are rolled out, the causes and remedies would be those of a zone that does not exist.
    if tolerance.zones.is_empty() || !tolerance.without_rack.is_empty() {
        let message = format!("the zones of brokers {:?} are unknown; see spec.rack", tolerance.without_rack);
        return (None, "RackUnknown", message);
    }
    let found = findings(tolerance.risks.iter().filter(|risk| risk.domain.is_zone()));
    if let Some(first) = found.first() {
        let each: Vec<String> = found.iter().map(describe).collect();
        return (Some(false), reason(first.cause), each.join("; also, "));
    }
    let zones = tolerance.zones.join(", ");
    (Some(true), "Tolerant", format!("the cluster survives the loss of any one of the zones {zones}"))
}

fn describe(finding: &Finding) -> String {
    format!("{} ({}). Remedy: {}", finding.summary, finding.detail, finding.remedy)
}

const fn reason(cause: Cause) -> &'static str {
    match cause {
        Cause::Voters => "Voters",
        Cause::Displaced => "Displaced",
        Cause::Assignment => "Assignment",
        Cause::Degraded => "Degraded",
        Cause::TooFewZones => "TooFewZones",
        Cause::TooFewBrokers => "TooFewBrokers",
        Cause::ReplicationFactor => "ReplicationFactor",
        Cause::AllowedRacks => "AllowedRacks",
        Cause::ChosenVoters => "ChosenVoters",
        Cause::Other => "Other",
    }
}
