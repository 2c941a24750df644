//! Names the queues that keep much of the brokers' disks.

use super::{Findings, Problem, Subject, found};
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
        self.add(worst.into_values().map(|(broker, backlog)| describe(broker, backlog)));
    }
}

fn describe(broker: i32, backlog: &QueueBacklog) -> Problem {
    let QueueBacklog { queue, topic, bytes, .. } = backlog;
    let (name, word) = (quote(queue), shell_word(queue, "QUEUE"));
    let (oldest, next) = if backlog.has_letters {
        ("dead letter", format!("`ottla queue redrive {word}`, or `ottla queue discard {word} --all`"))
    } else {
        ("unfinished job", format!("add workers, or delete an unused queue; `ottla queue describe {word}`"))
    };
    let detail = format!("broker {broker} has {} MiB from its oldest {oldest} on", bytes.div_ceil(1 << 20));
    let found = if backlog.refuses_records {
        found::queue_refuses_records(topic, name, next)
    } else {
        found::queue_keeps_much(name, topic, next)
    };
    found.detail(detail).about(Subject::Group(queue.clone()))
}
