//! Cluster events, derived from the difference between two committed metadata images.

use super::{Examples, Message, PartitionHealth};
use crate::{BrokerImage, Image, ImageDelta, PartitionImage, StaticSettings};
use ottla_types::{BrokerId, topic_key};
use std::collections::BTreeMap;

/// Totals of the events that were recorded, one for each partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EventCounts {
    /// Replicas that left an ISR, other than by reassignment.
    pub isr_shrinks: u64,
    /// Replicas that joined an ISR.
    pub isr_expands: u64,
    /// Leaders elected for existing partitions, clean or unclean.
    pub leader_elections: u64,
    /// Elected leaders that may lack committed records.
    pub unclean_leader_elections: u64,
}

/// A change of partitions or topics. Messages appear in the order of the variants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    TopicDeleted,
    TopicCreated,
    IsrShrank { broker: BrokerId, is_active: bool },
    Offline,
    UnderMinIsr,
    UncleanElection,
    Election,
    IsrExpanded(BrokerId),
    Writable,
}

/// Collects events until they are logged.
#[derive(Debug, Default)]
pub struct ClusterEvents {
    brokers: Vec<Message>,
    changes: BTreeMap<Change, Examples>,
    counts: EventCounts,
}

impl ClusterEvents {
    /// Records what `delta` changed from `old` to `new`.
    pub fn record(&mut self, old: &Image, new: &Image, delta: &ImageDelta, file: &StaticSettings) {
        // A cluster of one broker fences and unfences itself at every start, which is not an incident.
        let is_replicated = old.brokers().len().max(new.brokers().len()) > 1;
        for &id in delta.brokers.iter().filter(|_| is_replicated) {
            self.brokers.extend(broker_change(old, new, id));
        }
        for topic in delta.topics_created.iter().filter_map(|id| new.topic(*id)) {
            self.changes.entry(Change::TopicCreated).or_default().add(|| topic.name.to_string());
        }
        for topic in delta.topics_deleted.values() {
            self.changes.entry(Change::TopicDeleted).or_default().add(|| topic.name.to_string());
        }
        for &id in &delta.partitions {
            let (Some(before), Some(after), Some(topic)) =
                (old.partition(id), new.partition(id), new.topic(id.topic_id))
            else {
                continue;
            };
            let availability = availability_change(
                PartitionHealth::of(before, topic, old, file),
                PartitionHealth::of(after, topic, new, file),
            );
            let is_synced = || {
                new.topic_config::<i64>(&topic.name, topic_key!("flush.messages"), after.leader, file) == 1
            };
            let elected = election(before, after, is_synced);
            let changes = isr_changes(before, after, new).chain(elected).chain(availability);
            for change in changes.filter(|change| is_replicated || *change == Change::UncleanElection) {
                self.counts.add(change);
                self.changes.entry(change).or_default().add(|| format!("{}-{}", topic.name, id.partition));
            }
        }
    }

    /// Returns the messages for everything recorded since the last call.
    pub fn drain(&mut self) -> Vec<Message> {
        let changes = std::mem::take(&mut self.changes);
        self.brokers.drain(..).chain(changes.iter().map(|(change, names)| change.message(names))).collect()
    }

    /// The totals since this value was created.
    #[must_use]
    pub const fn counts(&self) -> EventCounts {
        self.counts
    }
}

impl EventCounts {
    fn add(&mut self, change: Change) {
        self.isr_shrinks += u64::from(matches!(change, Change::IsrShrank { .. }));
        self.isr_expands += u64::from(matches!(change, Change::IsrExpanded(_)));
        self.leader_elections += u64::from(matches!(change, Change::Election | Change::UncleanElection));
        self.unclean_leader_elections += u64::from(change == Change::UncleanElection);
    }
}

fn broker_change(old: &Image, new: &Image, id: BrokerId) -> Option<Message> {
    let (before, after) = (old.broker(id), new.broker(id));
    let was_stopping = |broker: &BrokerImage| {
        broker.in_controlled_shutdown
            || old.permits().get(&id).is_some_and(|permit| permit.broker_epoch == broker.epoch)
    };
    let (is_warning, what) = match (before, after) {
        (_, None) => (false, "is unregistered"),
        (None, Some(_)) => (false, "has registered"),
        (Some(before), Some(after)) if before.epoch != after.epoch => {
            if before.fenced || was_stopping(before) {
                (false, "has registered after a restart")
            } else {
                (true, "has restarted without a controlled shutdown and is fenced; check its previous log")
            }
        }
        (Some(before), Some(after)) => match (before.fenced, after.fenced) {
            (true, false) => (false, "is unfenced"),
            (false, true) if was_stopping(before) => (false, "is fenced after a planned shutdown"),
            (false, true) => (
                true,
                "is fenced: its heartbeats have stopped, or it receives no metadata; check its process, log and network",
            ),
            _ if after.in_controlled_shutdown && !before.in_controlled_shutdown => {
                (false, "has begun a controlled shutdown")
            }
            _ if after.directories.len() < before.directories.len() => {
                (true, "has an offline log directory; run `ottla cluster dirs`")
            }
            _ => return None,
        },
    };
    let address = after
        .or(before)?
        .endpoints
        .first()
        .map(|at| format!(" ({}:{})", at.host, at.port))
        .unwrap_or_default();
    Some(Message { is_warning, text: format!("broker {id}{address} {what}") })
}

fn isr_changes<'a>(
    before: &'a PartitionImage,
    after: &'a PartitionImage,
    image: &'a Image,
) -> impl Iterator<Item = Change> + 'a {
    after.replicas.iter().filter_map(|&broker| {
        match (before.isr.contains(&broker), after.isr.contains(&broker)) {
            (true, false) => Some(Change::IsrShrank { broker, is_active: image.is_active(broker) }),
            (false, true) => Some(Change::IsrExpanded(broker)),
            _ => None,
        }
    })
}

fn election(before: &PartitionImage, after: &PartitionImage, is_synced: impl Fn() -> bool) -> Option<Change> {
    let has_recovered = after.unclean_epoch != before.unclean_epoch;
    // A broker can fail, return and be elected again between two images.
    let leader = Some(after.leader)
        .filter(|leader| !leader.is_none() && (*leader != before.leader || has_recovered))?;
    let is_clean = if has_recovered {
        // A replica that was in sync when it lost power has every committed record, if those were synced.
        let was_in_sync = before.isr.contains(&leader) || before.last_known_elr.contains(&leader);
        was_in_sync && !before.elr.contains(&leader) && is_synced()
    } else {
        // A replica that completes a reassignment joins the ISR and is elected in the same record.
        let has_caught_up = !before.leader.is_none() && !after.recovering;
        before.isr.contains(&leader) || before.elr.contains(&leader) || has_caught_up
    };
    Some(if is_clean { Change::Election } else { Change::UncleanElection })
}

fn availability_change(before: PartitionHealth, after: PartitionHealth) -> Option<Change> {
    match after {
        _ if after == before => None,
        PartitionHealth::Offline => Some(Change::Offline),
        PartitionHealth::UnderMinIsr => Some(Change::UnderMinIsr),
        _ => (before >= PartitionHealth::UnderMinIsr).then_some(Change::Writable),
    }
}

impl Change {
    fn message(self, names: &Examples) -> Message {
        let plural = if names.count == 1 { "" } else { "s" };
        let partitions = format!("{} partition{plural} ({names})", names.count);
        let (what, advice) = match self {
            Self::TopicCreated => (format!("created topic{plural} {names}"), None),
            Self::TopicDeleted => (format!("deleted topic{plural} {names}"), None),
            Self::IsrShrank { broker, is_active } => (
                format!("ISR shrink: broker {broker} left the ISR of {partitions}"),
                is_active.then_some("it is running but does not keep up: check its disk, CPU and network"),
            ),
            Self::IsrExpanded(broker) => {
                (format!("ISR expand: broker {broker} joined the ISR of {partitions}"), None)
            }
            Self::Election => (format!("leader election for {partitions}"), None),
            Self::UncleanElection => (
                format!("unclean leader election for {partitions}"),
                Some("acknowledged records may be lost: see docs/troubleshoot/recovery.md"),
            ),
            Self::Offline => (
                format!("offline: no leader for {partitions}"),
                Some("bring back the broker that was last in sync: `ottla topic describe --unavailable`"),
            ),
            Self::UnderMinIsr => (
                format!("below min.insync.replicas: acks=all is refused for {partitions}"),
                Some("bring back a replica: `ottla topic describe --under-min-isr`"),
            ),
            Self::Writable => (format!("acks=all is accepted again for {partitions}"), None),
        };
        Message {
            is_warning: advice.is_some(),
            text: advice.map(|advice| format!("{what}; {advice}")).unwrap_or(what),
        }
    }
}
