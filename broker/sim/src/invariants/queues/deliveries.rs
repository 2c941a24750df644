//! Only committed records are delivered, never early, and never contrary to a confirmed acknowledgement.

use super::{BACKOFF_MS, DELIVERY_LIMIT, Verdict, deliverable, returns};
use crate::coverage::Path;
use crate::history::History;
use crate::invariants::coordinators::Coordinator;
use crate::records::Record;
use crate::system::now_ms;
use ottla_types::{BrokerId, LeaderEpoch, Offset, TimestampMs, TopicIdPartition};
use std::collections::BTreeMap;

/// The state of a broker at the moment when a member sent it a request.
#[derive(Debug)]
pub struct Request {
    broker: BrokerId,
    topic: &'static str,
    /// A release in the request that closes a session may use no delivery, and then has no backoff.
    pub is_closing: bool,
    sent_ms: u64,
    wall_ms: TimestampMs,
    /// The last epoch in which the broker has led each partition.
    epochs: BTreeMap<TopicIdPartition, LeaderEpoch>,
}

#[derive(Debug)]
pub(super) struct Confirmation {
    received_ms: u64,
    epoch: LeaderEpoch,
    delivery_count: i16,
    /// The deliveries that the record has certainly used.
    used_deliveries: i16,
    /// The earliest time of the next delivery, if the record was released.
    retry_at: Option<TimestampMs>,
}

impl Confirmation {
    fn allows(&self, delivery_count: i16) -> bool {
        self.retry_at.is_some() && delivery_count > self.used_deliveries
    }
}

impl Request {
    pub fn to(broker: BrokerId, topic: &'static str, history: &History) -> Self {
        let epochs = history.partitions.iter().filter_map(|(id, partition)| {
            partition.leaders.iter().rfind(|(_, leader)| **leader == broker).map(|(epoch, _)| (*id, *epoch))
        });
        Self {
            broker,
            topic,
            is_closing: false,
            sent_ms: now_ms(),
            wall_ms: history.clocks[&broker].wall_ms(),
            epochs: epochs.collect(),
        }
    }

    /// Checks a record that this request has acquired.
    pub fn delivered(&self, history: &mut History, id: TopicIdPartition, record: Record, count: i16) {
        let leader = Coordinator { broker: self.broker, topic: self.topic, partition: id.partition };
        history.replacements.check_served(leader, "ShareFetch", self.sent_ms);
        let partition = &history.partitions[&id];
        if partition.queue.managed.has_returned(record.offset) {
            return returns::delivered(history, id, record);
        }
        let is_hastened = partition.queue.managed.hastened.contains(&record.offset);
        assert!(
            deliverable(partition, record.offset) == Some(record),
            "a share consumer received a record that is aborted or not committed: {record:?}"
        );
        assert!((1..=DELIVERY_LIMIT).contains(&count), "{record:?} has the delivery count {count}");
        // A record that was due for one leader stays so for the next, whose clock may be behind.
        let wall_ms = partition.leaders.values().map(|leader| history.clocks[leader].wall_ms()).max();
        assert!(
            is_hastened || record.deliver_at <= wall_ms,
            "a delayed record was delivered at {wall_ms:?}: {record:?}"
        );
        for earlier in partition.queue.confirmed.get(&record.offset).into_iter().flatten() {
            // A later leader whose clock is behind shortens the retry to one backoff by that clock.
            let clocks: Vec<_> = partition
                .leaders
                .range(earlier.epoch..)
                .map(|(_, it)| history.clocks[it].wall_ms())
                .collect();
            let skew_ms = clocks.iter().map(|ms| clocks[0] - ms).max().unwrap_or(0);
            let is_due = is_hastened || earlier.retry_at.map(|at| at - skew_ms) <= wall_ms;
            let is_deposed = self.epochs.get(&id).is_some_and(|epoch| *epoch < earlier.epoch);
            assert!(
                is_deposed || self.sent_ms <= earlier.received_ms || earlier.allows(count) && is_due,
                "{leader:?} delivered {record:?} with count {count} at {wall_ms:?}, after {earlier:?}"
            );
        }
        if count > 1 {
            history.coverage.count(Path::Redelivered);
        } else if record.deliver_at.is_some() {
            history.coverage.count(Path::DeliveredAfterDelay);
        }
    }

    /// Checks an acknowledgement in this request that the broker has confirmed.
    pub fn confirmed(
        &self,
        history: &mut History,
        id: TopicIdPartition,
        offset: Offset,
        count: i16,
        verdict: Verdict,
    ) {
        let (queue, partition) = (&mut history.partition(id).queue, id.partition);
        if queue.managed.has_returned(offset) {
            let has_ended =
                queue.confirmed.get(&offset).into_iter().flatten().any(|earlier| earlier.retry_at.is_none());
            return returns::confirmed(&mut queue.managed, offset, verdict, has_ended);
        }
        assert!(
            queue.stored.reflects(offset, count, verdict, self.is_closing),
            "{verdict:?} of offset {offset} in partition {partition} was confirmed before it was committed"
        );
        if verdict == Verdict::Accept {
            queue.accepted.insert(offset);
        }
        let retry_at = if self.is_closing { 0 } else { self.wall_ms + (BACKOFF_MS << (count - 1)) };
        let new = Confirmation {
            received_ms: now_ms(),
            epoch: self.epochs[&id],
            delivery_count: count,
            used_deliveries: count - i16::from(self.is_closing),
            retry_at: (verdict == Verdict::Release).then_some(retry_at),
        };
        // Responses can overtake each other, so either order of two confirmations is valid.
        let others = queue.confirmed.entry(offset).or_default();
        assert!(
            others.iter().all(|other| other.allows(count) || new.allows(other.delivery_count)),
            "offset {offset} in partition {partition} had two owners: {new:?} contradicts {others:?}"
        );
        others.push(new);
        history.coverage.count(Path::AcknowledgementConfirmed);
    }
}
