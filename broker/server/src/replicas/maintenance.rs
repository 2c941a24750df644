//! What the broker does by itself: syncs somebody waits for, retention, checkpoints, leaders' time.

use crate::api::services::Broker;
use crate::cleaner;
use crate::groups;
use crate::replicas::{IsrProposal, Outbox, Partition, ReplicaLocation, flush};
use ottla_core::controller::{AlteredPartitions, AssignReplicas, IsrChange, Reply, Request};
use ottla_core::group::Timestamps;
use ottla_core::replication::Altered;
use ottla_types::settings::BrokerKey;
use ottla_types::{ErrorCode, TopicId, TopicIdPartition, TopicPartition, broker_key};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

/// Between two looks at time-driven work of replicas.
const TICK: Duration = Duration::from_millis(500);
/// ISR changes in one request to the controller.
const PROPOSALS: usize = 5_000;
/// How long a controller is looked for, for those.
const PROPOSAL_PATIENCE: Duration = Duration::from_secs(3);
/// Between two rounds of giving back idle files and looking for room on full disks.
const MAINTENANCE: Duration = Duration::from_secs(2);
/// The longest interval between checks for idle producers (Kafka's `producer.id.expiration.check.interval.ms`).
const PRODUCER_EXPIRATION_CHECK: Duration = Duration::from_secs(600);

/// What partitions hand over.
#[derive(Debug)]
pub struct Inbox {
    proposals: mpsc::UnboundedReceiver<IsrProposal>,
    locations: mpsc::UnboundedReceiver<(TopicIdPartition, ReplicaLocation)>,
    flush: mpsc::UnboundedReceiver<Arc<Partition>>,
    unconfirmed_locations: watch::Sender<usize>,
}

/// Both ends.
pub fn channels() -> (Outbox, Inbox) {
    let (proposals, proposal_receiver) = mpsc::unbounded_channel();
    let (locations, locations_receiver) = mpsc::unbounded_channel();
    let (flush, flush_receiver) = mpsc::unbounded_channel();
    let unconfirmed_locations = watch::Sender::new(0);
    let inbox = Inbox {
        proposals: proposal_receiver,
        locations: locations_receiver,
        flush: flush_receiver,
        unconfirmed_locations: unconfirmed_locations.clone(),
    };
    (Outbox { proposals, locations, flush, unconfirmed_locations }, inbox)
}

/// The running tasks; they end when dropped.
#[derive(Debug)]
pub struct Tasks(Vec<JoinHandle<()>>);

impl Tasks {
    /// Ends them, after what they have begun.
    pub async fn stop(self) {
        for task in &self.0 {
            task.abort();
        }
        for task in self.0 {
            let _ = task.await;
        }
    }
}

/// Starts them on the current runtime.
pub fn start(broker: &Arc<Broker>, inbox: Inbox) -> Tasks {
    let retention = setting_ms(broker, broker_key!("log.retention.check.interval.ms"));
    let checkpoint = setting_ms(broker, broker_key!("log.flush.offset.checkpoint.interval.ms"))
        .min(Duration::from_secs(5));
    let high_watermarks = setting_ms(broker, broker_key!("replica.high.watermark.checkpoint.interval.ms"));
    let producers = (setting_ms(broker, broker_key!("producer.id.expiration.ms")) / 10)
        .clamp(TICK, PRODUCER_EXPIRATION_CHECK);
    Tasks(vec![
        tokio::spawn(flush_on_demand(broker.clone(), inbox.flush)),
        tokio::spawn(propose(broker.clone(), inbox.proposals)),
        tokio::spawn(assign(broker.clone(), inbox.locations, inbox.unconfirmed_locations)),
        tokio::spawn(groups::follow(broker.clone())),
        tokio::spawn(groups::tick(broker.clone())),
        tokio::spawn(cleaner::run(broker.clone())),
        tokio::spawn(crate::observability::diagnostics::run(broker.clone())),
        every(broker, TICK, |broker| {
            let now = now(broker);
            for replica in broker.replicas.partitions() {
                replica.tick(now);
            }
            if let forgotten @ 1.. = broker.dirs.limit_producers(broker.config.memory.producers()) {
                tracing::warn!(
                    forgotten,
                    "producer state exceeds its share of the memory limit; the least recent producer ids were expired early"
                );
            }
        }),
        every(broker, retention, |broker| {
            let now = now(broker);
            for replica in broker.replicas.partitions() {
                replica.clean(now);
            }
        }),
        every(broker, checkpoint, |broker| {
            flush::checkpoint_due(broker.replicas.partitions(), now(broker));
            broker.dirs.checkpoint();
        }),
        every(broker, high_watermarks, save_high_watermarks),
        every(broker, producers, |broker| broker.dirs.expire_producers(broker.clock.wall_ms())),
        every(broker, MAINTENANCE, |broker| broker.dirs.maintain(broker.clock.wall_ms())),
    ])
}

fn setting_ms(broker: &Broker, key: BrokerKey<u64>) -> Duration {
    Duration::from_millis(broker.config.settings.get(key).max(1))
}

fn now(broker: &Broker) -> Timestamps {
    broker.clock.now()
}

/// Runs `work`, which may block, again and again.
fn every(broker: &Arc<Broker>, interval: Duration, work: fn(&Arc<Broker>)) -> JoinHandle<()> {
    let broker = broker.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(interval).await;
            let broker = broker.clone();
            if tokio::task::spawn_blocking(move || work(&broker)).await.is_err() {
                tracing::error!("a background task panicked");
            }
        }
    })
}

/// Group commit: what is asked for while one round of syncs runs is done in the next, once for each replica.
async fn flush_on_demand(broker: Arc<Broker>, mut wanted: mpsc::UnboundedReceiver<Arc<Partition>>) {
    while let Some(first) = wanted.recv().await {
        let mut round = BTreeMap::from([(first.id, first)]);
        while let Ok(next) = wanted.try_recv() {
            round.insert(next.id, next);
        }
        let now = now(&broker);
        let round: Vec<_> = round.into_values().collect();
        let synced = tokio::task::spawn_blocking(move || flush::flush_all(&round, now));
        if synced.await.is_err() {
            tracing::error!("a sync panicked");
        }
    }
}

/// Brings leaders' ISR changes to the controller and the answers back: what comes while one request is under way goes
/// into the next.
async fn propose(broker: Arc<Broker>, mut proposals: mpsc::UnboundedReceiver<IsrProposal>) {
    while let Some(first) = proposals.recv().await {
        let mut round = vec![first];
        while round.len() < PROPOSALS
            && let Ok(next) = proposals.try_recv()
        {
            round.push(next);
        }
        let mut topics: BTreeMap<TopicId, Vec<IsrChange>> = BTreeMap::new();
        for IsrProposal { partition, request } in &round {
            topics.entry(partition.id.topic_id).or_default().push(IsrChange {
                partition: partition.id.partition,
                leader_epoch: request.leader_epoch,
                partition_epoch: request.partition_epoch,
                isr: request.new_isr.iter().map(|member| (member.broker, member.broker_epoch)).collect(),
                recovering: false,
            });
        }
        let request = Request::AlterPartition {
            broker: broker.id(),
            epoch: broker.cluster.epoch(),
            topics: topics.into_iter().collect(),
        };
        let answers = match broker.metadata.submit_within(request, PROPOSAL_PATIENCE).await {
            Ok(Reply::AlterPartition(Ok(answers))) => Ok(answers),
            Ok(Reply::AlterPartition(Err(error))) => Err(error.code),
            Ok(_) => Err(ErrorCode::UnknownServerError),
            // It may have been done all the same: the leader finds out from the metadata, or asks again.
            Err(_) => Err(ErrorCode::NetworkException),
        };
        answer_proposals(broker.clock.now_ms(), round, answers);
    }
}

/// Tells the controller in which directories replicas are that it did not place, and which are lost.
async fn assign(
    broker: Arc<Broker>,
    mut locations: mpsc::UnboundedReceiver<(TopicIdPartition, ReplicaLocation)>,
    unconfirmed: watch::Sender<usize>,
) {
    let mut received = Vec::new();
    while let count @ 1.. = locations.recv_many(&mut received, PROPOSALS).await {
        let round: BTreeMap<_, _> = received.drain(..).collect();
        while broker.cluster.epoch().is_none() {
            tokio::time::sleep(TICK / 10).await;
        }
        loop {
            let request = Request::AssignReplicas(AssignReplicas {
                broker: broker.id(),
                epoch: broker.cluster.epoch(),
                replicas: round.iter().map(|(id, location)| (*id, location.directory)).collect(),
                found: round.iter().filter(|(_, location)| location.recovered).map(|(id, _)| *id).collect(),
            });
            match broker.metadata.submit(request).await {
                Ok(Reply::AssignReplicas(Ok(_))) => break,
                Ok(Reply::AssignReplicas(Err(error))) => {
                    tracing::warn!(%error, "the places of replicas were not taken");
                }
                Ok(_) | Err(_) => {}
            }
            tokio::time::sleep(TICK).await;
        }
        unconfirmed.send_modify(|unconfirmed| *unconfirmed -= count);
    }
}

fn answer_proposals(now_ms: u64, round: Vec<IsrProposal>, answers: Result<AlteredPartitions, ErrorCode>) {
    let answers = answers.map(|topics| {
        let each = topics.into_iter().flat_map(|(topic_id, partitions)| {
            partitions
                .into_iter()
                .map(move |(partition, answer)| (TopicIdPartition { topic_id, partition }, answer))
        });
        each.collect::<BTreeMap<_, _>>()
    });
    for IsrProposal { partition, request } in round {
        let answer = match &answers {
            Err(code) => Err(*code),
            Ok(answers) => match answers.get(&partition.id) {
                Some(Ok(now)) => Ok(Altered {
                    leader_epoch: now.leader_epoch,
                    partition_epoch: now.partition_epoch,
                    isr: now.isr.clone(),
                }),
                Some(Err(code)) => Err(*code),
                None => Err(ErrorCode::UnknownServerError),
            },
        };
        partition.complete_proposal(now_ms, request.proposal, answer);
    }
}

/// Saves how far each replica is known to be committed.
pub fn save_high_watermarks(broker: &Arc<Broker>) {
    let of = |replica: Arc<Partition>| {
        let offset = replica.lock().high_watermark();
        (TopicPartition::new(&*replica.topic, replica.id.partition), offset)
    };
    broker.dirs.save_high_watermarks(&broker.replicas.partitions().into_iter().map(of).collect());
}
