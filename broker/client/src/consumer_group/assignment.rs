//! The work of a group's leader: it reads the subscriptions, and distributes the partitions as Kafka's
//! `RangeAssignor` does.

use crate::admin::text;
use crate::client::Client;
use crate::error::ClientError;
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicName};
use kafka_protocol::protocol::Encodable;
use ottla_protocol::StrBytes;
use ottla_protocol::wire::{Reader, WireError};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;

pub(super) const ASSIGNOR: &str = "range";
const VERSION: i16 = 0;

/// A topic that does not exist, or that the leader may not describe, has no partitions.
pub(super) type PartitionCounts = BTreeMap<String, i32>;
/// The topics of each member id.
type Subscriptions = BTreeMap<StrBytes, BTreeSet<String>>;
type Ranges = Vec<(String, Range<i32>)>;

pub(super) fn malformed(error: impl Display) -> ClientError {
    ClientError::Protocol { what: "the consumer protocol".to_owned(), reason: error.to_string() }
}

fn with_version(message: &impl Encodable) -> Result<Bytes, ClientError> {
    let mut bytes = BytesMut::new();
    bytes.put_i16(VERSION);
    message.encode(&mut bytes, VERSION).map_err(malformed)?;
    Ok(bytes.freeze())
}

pub(super) fn subscription(topics: &[String]) -> Result<Bytes, ClientError> {
    let topics = topics.iter().map(|topic| text(topic)).collect();
    with_version(&ConsumerProtocolSubscription::default().with_topics(topics))
}

pub(super) fn subscriptions(members: &[JoinGroupResponseMember]) -> Result<Subscriptions, ClientError> {
    let of_member = |member: &JoinGroupResponseMember| {
        Ok((member.member_id.clone(), subscribed_topics(member.metadata.clone()).map_err(malformed)?))
    };
    members.iter().map(of_member).collect()
}

/// Every version begins with the topics. The generated codec would allocate whatever another member declares.
fn subscribed_topics(bytes: Bytes) -> Result<BTreeSet<String>, WireError> {
    let mut reader = Reader::new(bytes, false);
    reader.i16()?;
    (0..reader.count(2)?).map(|_| Ok(reader.string()?.as_str().to_owned())).collect()
}

pub(super) async fn count_partitions(
    client: &Client,
    topics: impl Iterator<Item = &String>,
) -> Result<PartitionCounts, ClientError> {
    let mut counts: PartitionCounts = topics.map(|topic| (topic.clone(), 0)).collect();
    for topic in client.refresh(Some(&Vec::from_iter(counts.keys().cloned()))).await?.topics {
        counts.extend(topic.name.map(|name| (name.as_str().to_owned(), topic.partitions.len() as i32)));
    }
    Ok(counts)
}

/// The subscribers of a topic get consecutive ranges. The first ones get the partitions that are left over.
pub(super) fn by_range(
    subscriptions: &Subscriptions,
    counts: &PartitionCounts,
) -> BTreeMap<StrBytes, Ranges> {
    let mut assignments: BTreeMap<_, _> =
        subscriptions.keys().map(|id| (id.clone(), Ranges::new())).collect();
    for (topic, partitions) in counts {
        let subscribers = Vec::from_iter(subscriptions.iter().filter(|(_, topics)| topics.contains(topic)));
        let members = subscribers.len() as i32;
        let start = |rank: i32| rank * (partitions / members) + rank.min(partitions % members);
        for (rank, (id, _)) in (0..*partitions).zip(subscribers) {
            assignments.entry(id.clone()).or_default().push((topic.clone(), start(rank)..start(rank + 1)));
        }
    }
    assignments
}

pub(super) fn encode(member_id: StrBytes, ranges: Ranges) -> Result<SyncGroupRequestAssignment, ClientError> {
    let topics = ranges.into_iter().map(|(topic, range)| {
        TopicPartition::default().with_topic(TopicName(text(&topic))).with_partitions(range.collect())
    });
    let bytes =
        with_version(&ConsumerProtocolAssignment::default().with_assigned_partitions(topics.collect()))?;
    Ok(SyncGroupRequestAssignment::default().with_member_id(member_id).with_assignment(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_goes_to_one_subscriber() {
        let members = [("a", "x y"), ("b", "x y"), ("c", "x"), ("d", "gone")];
        let subscriptions =
            members.map(|(id, topics)| (text(id), topics.split(' ').map(str::to_owned).collect()));
        let counts = [("x", 5), ("y", 1), ("gone", 0)].map(|(topic, count)| (topic.to_owned(), count));
        let assigned = Vec::from_iter(by_range(&subscriptions.into(), &counts.into()).into_values());
        let range = |topic: &str, range| (topic.to_owned(), range);
        let expected = [
            vec![range("x", 0..2), range("y", 0..1)],
            vec![range("x", 2..4)],
            vec![range("x", 4..5)],
            vec![],
        ];
        assert_eq!(assigned, expected);
    }
}
