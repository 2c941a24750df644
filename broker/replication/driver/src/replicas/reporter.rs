//! Reports the ISR changes and directory assignments of the local replicas to the controller.

use super::{IsrProposal, ReplicaLocation};
use ottla_controller::{AlteredPartitions, AssignReplicas, IsrChange, Reply, Request};
use ottla_metadata::diagnostics::Examples;
use ottla_node::metadata::Metadata;
use ottla_node::process::clock::Clock;
use ottla_types::{ErrorCode, TopicId, TopicIdPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// The most partitions in one request to the controller.
const MAX_PARTITIONS: usize = 5_000;
const ALTER_PARTITION_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// Batches the reports, like Kafka's `AlterPartitionManager` and `AssignmentsManager`.
pub struct ReplicaReporter {
    pub clock: Clock,
    pub metadata: Arc<Metadata>,
    pub broker_epoch: Box<dyn Fn() -> ottla_types::BrokerEpoch + Send + Sync>,
}

impl ReplicaReporter {
    /// Sends AlterPartition requests one at a time; changes proposed meanwhile share the next request.
    pub async fn send_isr_changes(self: Arc<Self>, mut proposals: mpsc::UnboundedReceiver<IsrProposal>) {
        while let Some(first) = proposals.recv().await {
            let mut batch = vec![first];
            while batch.len() < MAX_PARTITIONS
                && let Ok(next) = proposals.try_recv()
            {
                batch.push(next);
            }
            let mut topics: BTreeMap<TopicId, Vec<IsrChange>> = BTreeMap::new();
            for IsrProposal { partition, request } in &batch {
                topics.entry(partition.id.topic_id).or_default().push(IsrChange {
                    partition: partition.id.partition,
                    leader_epoch: request.leader_epoch,
                    partition_epoch: request.partition_epoch,
                    isr: request.new_isr.iter().map(|member| (member.broker, member.broker_epoch)).collect(),
                    recovering: false,
                });
            }
            let request = Request::AlterPartition {
                broker: self.metadata.broker_id(),
                epoch: (self.broker_epoch)(),
                topics: topics.into_iter().collect(),
            };
            let results = match self.metadata.submit_within(request, ALTER_PARTITION_TIMEOUT).await {
                Ok(Reply::AlterPartition(Ok(results))) => Ok(results),
                Ok(Reply::AlterPartition(Err(error))) => Err(error.code),
                Ok(_) => Err(ErrorCode::UnknownServerError),
                // The change may have been committed; the leader learns that from the metadata, or retries.
                Err(_) => Err(ErrorCode::NetworkException),
            };
            complete_proposals(self.clock.now_ms(), batch, results);
        }
    }

    /// Reports the log directories of replicas, and lost replicas, until the controller accepts them
    /// (KIP-858).
    pub async fn send_assignments(
        self: Arc<Self>,
        mut locations: mpsc::UnboundedReceiver<(TopicIdPartition, ReplicaLocation)>,
        unconfirmed: watch::Sender<usize>,
    ) {
        let mut received = Vec::new();
        while let count @ 1.. = locations.recv_many(&mut received, MAX_PARTITIONS).await {
            // The last report of a replica counts. A stall must not replace a change of its directory, and is
            // reported again at the next fetch.
            received.sort_by_key(|(_, location)| *location != ReplicaLocation::Stalled);
            let batch: BTreeMap<_, _> = received.drain(..).collect();
            while (self.broker_epoch)().is_none() {
                tokio::time::sleep(RETRY_BACKOFF / 10).await;
            }
            let replicas_with = |is_wanted: fn(&ReplicaLocation) -> bool| {
                batch.iter().filter(|(_, location)| is_wanted(location)).map(|(id, _)| *id).collect()
            };
            loop {
                let request = Request::AssignReplicas(AssignReplicas {
                    broker: self.metadata.broker_id(),
                    epoch: (self.broker_epoch)(),
                    replicas: batch.iter().map(|(id, location)| (*id, location.directory())).collect(),
                    found: replicas_with(|it| {
                        matches!(it, ReplicaLocation::Found(_) | ReplicaLocation::MovedIn(_))
                    }),
                    moved_in: replicas_with(|it| matches!(it, ReplicaLocation::MovedIn(_))),
                    uncreated: replicas_with(|it| *it == ReplicaLocation::Uncreated),
                    stalled: replicas_with(|it| *it == ReplicaLocation::Stalled),
                });
                match self.metadata.submit(request).await {
                    Ok(Reply::AssignReplicas(Ok(results))) => break self.warn_of_refusals(&results),
                    Ok(Reply::AssignReplicas(Err(error))) => {
                        tracing::warn!(%error, "the controller rejected the replica directory assignments; retrying");
                    }
                    Ok(_) | Err(_) => {}
                }
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
            unconfirmed.send_modify(|unconfirmed| *unconfirmed -= count);
        }
    }

    /// The other errors concern replicas that were deleted or reassigned meanwhile.
    fn warn_of_refusals(&self, results: &[(TopicIdPartition, Result<(), ErrorCode>)]) {
        let image = self.metadata.image();
        let refused = results.iter().filter(|(_, result)| *result == Err(ErrorCode::KafkaStorageError));
        let name =
            |id: &TopicIdPartition| Some(format!("{}-{}", image.topic(id.topic_id)?.name, id.partition));
        let partitions: Examples = refused.filter_map(|(id, _)| name(id)).collect();
        if partitions != Examples::default() {
            tracing::error!(
                %partitions,
                "intact logs are not served, because a log directory that is missing or offline may hold newer ones. \
                 Put that directory back, or accept these logs with `ottla cluster elect-leaders --unclean`"
            );
        }
    }
}

fn complete_proposals(now_ms: u64, batch: Vec<IsrProposal>, results: Result<AlteredPartitions, ErrorCode>) {
    let results = results.map(|topics| {
        let each = topics.into_iter().flat_map(|(topic_id, partitions)| {
            partitions
                .into_iter()
                .map(move |(partition, result)| (TopicIdPartition { topic_id, partition }, result))
        });
        each.collect::<BTreeMap<_, _>>()
    });
    for IsrProposal { partition, request } in batch {
        let result = match &results {
            Err(code) => Err(*code),
            Ok(results) => match results.get(&partition.id) {
                Some(Ok(now)) => Ok(now.clone()),
                Some(Err(code)) => Err(*code),
                None => Err(ErrorCode::UnknownServerError),
            },
        };
        partition.complete_proposal(now_ms, request.proposal, result);
    }
}
