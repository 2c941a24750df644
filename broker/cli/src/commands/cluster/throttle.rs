//! Replication throttles for clusters without move plans. As with Kafka's reassignment tool, each broker gets
//! a rate and each topic gets lists of throttled replicas.

use anyhow::Context;
use ottla_client::{Admin, AlterOp, ConfigResource, ResourceKind};
use ottla_metadata::placement::Move;
use ottla_types::{BrokerId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

const RATES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const TOPICS_PER_REQUEST: usize = 200;
const LEADERS: &str = "leader.replication.throttled.replicas";
const FOLLOWERS: &str = "follower.replication.throttled.replicas";

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Throttle {
    /// All source and destination brokers.
    brokers: BTreeSet<BrokerId>,
    /// The source and destination replicas of each topic, formatted as `partition:broker`.
    replicas: BTreeMap<String, (Vec<String>, Vec<String>)>,
}

impl Throttle {
    pub(super) fn of(moves: &[Move], partitions: &[TopicPartition], replicas: &[Vec<BrokerId>]) -> Self {
        let mut throttle = Self::default();
        for to in moves {
            let (at, from) = (&partitions[to.partition], &replicas[to.partition]);
            let new: Vec<&BrokerId> = to.replicas.iter().filter(|id| !from.contains(id)).collect();
            if new.is_empty() {
                continue;
            }
            throttle.brokers.extend(from.iter().chain(new.iter().copied()));
            let (leaders, followers) = throttle.replicas.entry(at.topic.clone()).or_default();
            leaders.extend(from.iter().map(|id| format!("{}:{id}", at.partition)));
            followers.extend(new.iter().map(|id| format!("{}:{id}", at.partition)));
        }
        throttle
    }

    /// Applies the rate to each broker, in both directions.
    pub(super) async fn set(&self, admin: &Admin, bytes_per_second: u64) -> anyhow::Result<()> {
        let lists = self.replicas.iter().map(|(topic, (leaders, followers))| {
            let changes = vec![
                (LEADERS.to_owned(), AlterOp::Set(leaders.join(","))),
                (FOLLOWERS.to_owned(), AlterOp::Set(followers.join(","))),
            ];
            (resource(ResourceKind::Topic, topic), changes)
        });
        alter_topics(admin, &Vec::from_iter(lists)).await?;
        for broker in &self.brokers {
            let rate = || AlterOp::Set(bytes_per_second.to_string());
            let changes = RATES.map(|key| (key.to_owned(), rate()));
            admin
                .alter_configs(&resource(ResourceKind::Broker, &broker.to_string()), &changes, false)
                .await?;
        }
        Ok(())
    }
}

/// Removes the throttles from `topics` and from all brokers.
pub(super) async fn clear(admin: &Admin, topics: &BTreeSet<String>) -> anyhow::Result<()> {
    let lists = [LEADERS, FOLLOWERS].map(|key| (key.to_owned(), AlterOp::Delete));
    let changes = topics.iter().map(|topic| (resource(ResourceKind::Topic, topic), lists.to_vec()));
    alter_topics(admin, &Vec::from_iter(changes)).await?;
    let rates = RATES.map(|key| (key.to_owned(), AlterOp::Delete));
    for broker in admin.client().broker_ids().await? {
        admin.alter_configs(&resource(ResourceKind::Broker, &broker.to_string()), &rates, false).await?;
    }
    Ok(())
}

async fn alter_topics(
    admin: &Admin,
    changes: &[(ConfigResource, Vec<(String, AlterOp)>)],
) -> anyhow::Result<()> {
    for chunk in changes.chunks(TOPICS_PER_REQUEST) {
        for (topic, result) in admin.alter_configs_of(chunk).await? {
            result.with_context(|| format!("cannot change the throttle of topic {:?}", topic.name))?;
        }
    }
    Ok(())
}

fn resource(kind: ResourceKind, name: &str) -> ConfigResource {
    ConfigResource { kind, name: name.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_moves_that_copy_data_are_throttled_at_both_ends() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let partitions = [TopicPartition::new("t", 0), TopicPartition::new("t", 1)];
        let replicas = [ids(&[1, 2]), ids(&[1, 2])];
        let moves =
            [Move { partition: 0, replicas: ids(&[2, 3]) }, Move { partition: 1, replicas: ids(&[2, 1]) }];
        let throttle = Throttle::of(&moves, &partitions, &replicas);
        assert_eq!(throttle.brokers, ids(&[1, 2, 3]).into_iter().collect());
        let expected = (vec!["0:1".to_owned(), "0:2".to_owned()], vec!["0:3".to_owned()]);
        assert_eq!(throttle.replicas, [("t".to_owned(), expected)].into());
    }
}
