//! Puts risks into words, with one finding for each cause.

use crate::diagnostics::Examples;
use ottla_types::tolerance::{Cause, Risk};
use std::collections::BTreeMap;

/// All risks that have one cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub cause: Cause,
    /// Names the largest kind of domain at risk and the cause, but no counts that change from check to check.
    pub summary: String,
    /// Describes the worst of those losses.
    pub detail: String,
    pub remedy: &'static str,
}

/// Returns the findings, the most urgent first.
pub fn findings<'a>(risks: impl IntoIterator<Item = &'a Risk>) -> Vec<Finding> {
    let mut by_cause: BTreeMap<Cause, Vec<&Risk>> = BTreeMap::new();
    for risk in risks {
        by_cause.entry(risk.cause).or_default().push(risk);
    }
    by_cause.into_iter().filter_map(|(cause, risks)| finding(cause, &risks)).collect()
}

fn finding(cause: Cause, risks: &[&Risk]) -> Option<Finding> {
    // The loss of a zone includes that of its brokers, and the loss of a broker that of its disks.
    let kind = risks.iter().map(|risk| &risk.domain).min()?.kind();
    let largest = || risks.iter().filter(|risk| risk.domain.kind() == kind);
    let names: Examples = largest().map(|risk| risk.domain.name()).collect();
    let any = if largest().count() > 1 { format!("any of the {kind}s") } else { kind.to_owned() };
    let worst =
        largest().rev().max_by_key(|risk| (risk.stops_quorum, risk.coordinators + risk.partitions))?;
    Some(Finding {
        cause,
        summary: format!(
            "the cluster would not survive the loss of {any} {names}, because {}",
            cause.explanation()
        ),
        detail: format!("without {}, {}", worst.domain, effects(worst)),
        remedy: cause.remedy(),
    })
}

/// Describes what a risk would stop, as a clause.
#[must_use]
pub fn effects(risk: &Risk) -> String {
    let plural = |count: usize| if count == 1 { "" } else { "s" };
    let mut effects = Vec::new();
    if risk.stops_quorum {
        effects.push("the metadata quorum would have no majority".to_owned());
    }
    if risk.coordinators > 0 {
        effects.push(format!("{} coordinator{} would stop", risk.coordinators, plural(risk.coordinators)));
    }
    if risk.partitions > 0 {
        let examples = if risk.examples.is_empty() { String::new() } else { format!(" ({})", risk.examples) };
        let (count, ending) = (risk.partitions, plural(risk.partitions));
        let fate = match risk.offline {
            0 => "fall below min.insync.replicas".to_owned(),
            offline if offline == count => "go offline".to_owned(),
            offline => format!("fall below min.insync.replicas, and {offline} of them would go offline"),
        };
        effects.push(format!("{count} partition{ending}{examples} would {fate}"));
    }
    effects.join(", and ")
}
