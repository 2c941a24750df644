//! The words in which the CLI and the console show proposals.

use crate::{text, time};
use ottla_client::balance::{Effort, Goal, ProposedMove, Summary};

#[must_use]
pub fn effort(effort: Effort) -> String {
    format!("{}, {}", text::bytes(effort.bytes), time::format_duration(effort.seconds.saturating_mul(1_000)))
}

#[must_use]
pub fn summary(summary: &Summary) -> String {
    let broker = if summary.goal == Goal::Size { "fullest" } else { "busiest" };
    let before = summary.imbalance_percent.before;
    if summary.partitions == 0 {
        return format!("No move is proposed. The {broker} broker is {before}% above the mean.");
    }
    let copies = if summary.effort.bytes == 0 {
        "nothing".to_owned()
    } else {
        effort(summary.effort) + " at the default rate"
    };
    format!(
        "Proposal {} takes the {broker} broker from {before}% above the mean to {}%. It changes {}, and copies {copies}.",
        summary.number,
        summary.imbalance_percent.after,
        text::count(summary.partitions, "partition"),
    )
}

#[must_use]
pub fn reason(goal: Goal, proposed: &ProposedMove) -> String {
    let unit = if goal == Goal::Size { "" } else { "/s" };
    format!("takes {}{unit} off broker {}", text::bytes(proposed.relief), proposed.relieves)
}
