//! Reads the placement of replicas, on which the plans of the CLI are based.

use crate::output::{count, note};
use anyhow::bail;
use ottla_client::{Admin, MAX_PLAN_MOVES, PlannedMove};
use ottla_metadata::placement::{AllowedRacks, Availability, Broker, Move};
use ottla_types::balance::Purpose;
use ottla_types::tolerance::TopicRules;
use ottla_types::{BrokerId, ErrorCode, TopicPartition};
use std::collections::BTreeMap;

/// The placement once the reassignments in flight have completed. The lists of partitions are parallel.
#[derive(Default)]
pub(super) struct Placement {
    pub brokers: Vec<Broker>,
    pub partitions: Vec<TopicPartition>,
    pub replicas: Vec<Vec<BrokerId>>,
    /// The replicas that those reassignments have yet to remove.
    pub removing: Vec<Vec<BrokerId>>,
    rules: BTreeMap<String, TopicRules>,
}

impl Placement {
    /// Reads the placement of `topics`, or of all topics if none is named.
    pub(super) async fn of(admin: &Admin, topics: &[String]) -> anyhow::Result<Self> {
        let status = admin.cluster_status().await?;
        let brokers = status.brokers.into_iter().map(|broker| Broker {
            availability: match (broker.cordoned, broker.fenced || broker.stopping) {
                (true, _) => Availability::Cordoned,
                (false, true) => Availability::Inactive,
                (false, false) => Availability::Active,
            },
            ..Broker::new(BrokerId(broker.id), broker.rack)
        });
        let rules = admin.topic_rules().await?;
        let mut current = Self { brokers: brokers.collect(), rules, ..Self::default() };
        // Metadata lists the old and the new replicas of a moving partition together. If a move ends just before
        // the reassignments are listed, or starts just after, the shorter of the two lists is the true one.
        let mut before = replicas(admin, topics).await?;
        let moving = admin.reassignments().await?;
        for (at, after) in replicas(admin, topics).await? {
            let (mut replicas, removing) = match moving.binary_search_by(|it| it.partition.cmp(&at)) {
                Ok(index) => (ids(&moving[index].replicas), ids(&moving[index].removing)),
                Err(_) => {
                    (before.remove(&at).filter(|it| it.len() < after.len()).unwrap_or(after), Vec::new())
                }
            };
            replicas.retain(|id| !removing.contains(id));
            current.partitions.push(at);
            current.replicas.push(replicas);
            current.removing.push(removing);
        }
        let hidden = status.partitions.total.saturating_sub(current.partitions.len());
        if topics.is_empty() && hidden > 0 {
            note!(
                "warning: the plan leaves out {} of topics that you may not describe",
                count(hidden, "partition")
            );
        }
        Ok(current)
    }

    pub(super) fn named(&self, planned: &Move) -> PlannedMove {
        let TopicPartition { topic, partition } = self.partitions[planned.partition].clone();
        PlannedMove { topic, partition, replicas: planned.replicas.iter().map(|id| id.0).collect() }
    }

    /// Lets the controller choose the targets of a drain. The inner error says why it could not.
    pub(super) async fn weigh(
        &self,
        admin: &Admin,
        leaving: &[i32],
        moves: &mut Vec<Move>,
    ) -> anyhow::Result<Result<(), String>> {
        if moves.is_empty() {
            return Ok(Ok(()));
        }
        if moves.len() > MAX_PLAN_MOVES {
            return Ok(Err(format!("it has more than {MAX_PLAN_MOVES} moves")));
        }
        let purpose = Purpose::Drain { brokers: leaving.to_vec() };
        let answer =
            match admin.weigh_moves(moves.iter().map(|planned| self.named(planned)).collect(), purpose).await
            {
                // A large request needs Alter, which a dry run does not.
                Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                    Err(error.to_string())
                }
                answer => answer?,
            };
        Ok(answer.map(|weighed| {
            let indexed = weighed.into_iter().filter_map(|PlannedMove { topic, partition, replicas }| {
                let index = self.partitions.binary_search(&TopicPartition { topic, partition }).ok()?;
                Some(Move { partition: index, replicas: ids(&replicas) })
            });
            *moves = indexed.collect();
            moves.sort_unstable_by_key(|planned| planned.partition);
        }))
    }

    pub(super) fn allowed_racks(&self) -> AllowedRacks<'_> {
        let racks = |at: &TopicPartition| self.rules.get(&at.topic).map_or(&[][..], |rules| &rules.racks);
        self.partitions.iter().map(racks).collect()
    }
}

/// The replicas in the metadata, which include those that a reassignment is adding or removing.
pub(super) async fn replicas(
    admin: &Admin,
    topics: &[String],
) -> anyhow::Result<BTreeMap<TopicPartition, Vec<BrokerId>>> {
    let all = admin.list_topics().await?;
    if let Some(missing) = topics.iter().find(|name| all.iter().all(|topic| topic.name != **name)) {
        bail!("topic {missing:?} does not exist; see `ottla topic list`");
    }
    let selected = all.iter().filter(|topic| topics.is_empty() || topics.contains(&topic.name));
    let partitions = selected.flat_map(|topic| {
        topic.partitions.iter().map(|it| (TopicPartition::new(&topic.name, it.index), ids(&it.replicas)))
    });
    Ok(partitions.collect())
}

fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}
