//! Names the queues that keep much of the brokers' disks.

use super::{Findings, Problem, Subject, problem};
use crate::text::shell_word;
use ottla_client::{BrokerReport, QueueBacklog};
use ottla_metadata::diagnostics::quote;
use std::collections::BTreeMap;

impl Findings {
    /// Each replica has the same backlog, so only the worst broker is named for a queue and a topic.
    pub(super) fn add_backlogs(&mut self, reports: &BTreeMap<i32, BrokerReport>) {
        let mut all: Vec<_> = reports
            .iter()
            .flat_map(|(broker, report)| report.large_backlogs.iter().map(|backlog| (*broker, backlog)))
            .collect();
        all.sort_by_key(|(_, backlog)| (backlog.refuses_records, backlog.bytes));
        let worst: BTreeMap<_, _> = all
            .into_iter()
            .map(|(broker, backlog)| ((&backlog.queue, &backlog.topic), (broker, backlog)))
            .collect();
        for (broker, backlog) in worst.into_values() {
            let findings = if backlog.refuses_records { &mut self.problems } else { &mut self.notices };
            findings.push(describe(broker, backlog));
        }
    }
}

fn describe(broker: i32, backlog: &QueueBacklog) -> Problem {
    let QueueBacklog { queue, topic, bytes, .. } = backlog;
    let (name, word) = (quote(queue), shell_word(queue, "QUEUE"));
    let summary = if backlog.refuses_records {
        format!("topic {topic} refuses records, because queue {name} keeps much of a nearly full volume")
    } else {
        format!("queue {name} keeps much of topic {topic}")
    };
    let (oldest, next) = if backlog.has_letters {
        let topic = shell_word(topic, "TOPIC");
        (
            "dead letter",
            format!("`ottla queue redrive {word}`, or remove the letters with `ottla topic trim {topic}`"),
        )
    } else {
        ("unfinished job", format!("add workers, or delete an unused queue; `ottla queue describe {word}`"))
    };
    let detail = format!("broker {broker} has {} MiB from its oldest {oldest} on", bytes.div_ceil(1 << 20));
    problem(summary, detail, next).about(Subject::Group(queue.clone()))
}
