//! An administrator that changes topics, replicas, settings and brokers while faults are injected.
//!
//! Requests may fail or time out at any point. Each decision is therefore based on the committed metadata.

mod tiering;

use super::maintenance::{delete_records, move_replicas};
use super::move_plans;
use super::session::{
    COMPACTED_TOPIC, DEAD_LETTER_TOPIC, LARGE_TOPIC_PREFIX, MAIN_TOPIC, Session, TRIMMED_TOPIC,
    client_options, sleep_ms,
};
use crate::coverage::Path;
use crate::history::SharedHistory;
use crate::network::address;
use crate::scenario::{DEADLINE_MS, FAULT_PHASE_MS, Operation, Scenario};
use crate::system::now_ms;
use ottla_client::{Admin, AlterOp, Client, ConfigResource, NewTopic, PermitRequest, ResourceKind};
use ottla_metadata::feature::TRANSACTION_VERSION;
use ottla_metadata::{Image, MIN_INSYNC_REPLICAS};
use ottla_types::{BrokerId, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, TopicPartition, tier};
use rand::seq::{IndexedRandom, IteratorRandom, SliceRandom};
use rand::{random_bool, random_range, rng};

const TEMPORARY_TOPIC_PREFIX: &str = "temporary";
const OUTAGE_TOPIC_PREFIX: &str = "outage";
const MAX_OUTAGE_TOPICS: usize = 4;
const REPLICATION_FACTOR: i16 = 3;
const MAX_PARTITIONS: usize = 6;

pub struct Administrator {
    scenario: Scenario,
    history: SharedHistory,
}

impl Administrator {
    pub fn new(scenario: Scenario, history: SharedHistory) -> Self {
        Self { scenario, history }
    }

    pub async fn run(self) {
        if let Some(jobs) = &self.scenario.jobs {
            sleep_ms(jobs.first_fault_ms.saturating_sub(now_ms())).await;
        }
        while now_ms() < FAULT_PHASE_MS.end {
            let Some(&operation) = self.scenario.operations.choose(&mut rng()) else { return };
            tracing::info!(?operation, "administrator");
            self.perform(operation).await;
            // Without an occasional long pause, the next change would repair a follower that this one left stuck.
            sleep_ms(if random_bool(0.1) { 4_000 } else { random_range(100..700) }).await;
        }
        self.finish_plans().await;
    }

    async fn finish_plans(&self) {
        while self.image().unfinished_plans().next().is_some() {
            if let Some(admin) = self.connect().await {
                move_plans::resume_all(&admin, &self.image()).await;
            }
            sleep_ms(500).await;
        }
        if self.image().move_plans().values().any(|plan| move_plans::is_own(plan) && plan.done > 0) {
            self.history.lock().coverage.count(Path::PlannedMoveDone);
        }
    }

    fn image(&self) -> Image {
        self.history.lock().image.clone()
    }

    fn session(&self) -> Session {
        Session::new(self.scenario.shape.brokers, self.history.clone())
    }

    async fn connect(&self) -> Option<Admin> {
        let bootstrap = address(random_range(1..=self.scenario.shape.brokers)).to_string();
        Client::connect(&bootstrap, client_options()).await.ok().map(Admin::new)
    }

    async fn perform(&self, operation: Operation) -> Option<()> {
        let (admin, image) = (self.connect().await?, self.image());
        let broker = image.data_brokers().choose(&mut rng())?.id;
        match operation {
            Operation::CreateOrDeleteTopic => self.create_or_delete(&admin).await,
            Operation::CreateLargeTopic if image.topics().len() < 3 => {
                self.create_topic(format!("{LARGE_TOPIC_PREFIX}{}", now_ms()), 80).await
            }
            Operation::CreateTopicDuringOutage => self.create_during_outage(&image).await,
            Operation::AddPartition => {
                let count = MAX_PARTITIONS.min(image.topic_by_name(MAIN_TOPIC)?.partitions.len() + 1);
                admin.create_partitions(MAIN_TOPIC, count as i32, None).await.ok()?;
            }
            Operation::Reassign => _ = self.reassign(&admin, &[random_reassignment(&image, 3)?]).await,
            Operation::RemoveAndReturnReplica => self.remove_and_return_replica(&admin, &image).await?,
            Operation::ChangeReplicationFactor => {
                _ = self.reassign(&admin, &[random_reassignment(&image, random_range(2..4))?]).await
            }
            Operation::ElectPreferredLeaders => _ = admin.elect_leaders(None, false).await,
            Operation::ChangeMinInsyncReplicas => {
                let cluster = ConfigResource { kind: ResourceKind::Broker, name: String::new() };
                let resource = if random_bool(0.3) { cluster } else { ConfigResource::topic(MAIN_TOPIC) };
                configure(
                    &admin,
                    resource,
                    MIN_INSYNC_REPLICAS,
                    Some(random_range(0..4)).filter(|min| *min > 0),
                )
                .await;
            }
            Operation::ToggleFlush => {
                let is_flushed = self.history.lock().is_flushed(MAIN_TOPIC);
                let opposite = if is_flushed { u32::MAX } else { 1 };
                let value = (is_flushed == self.scenario.is_flushed).then_some(opposite);
                configure(&admin, ConfigResource::topic(MAIN_TOPIC), "flush.messages", value).await;
            }
            Operation::ChangeTransactionVersion => {
                let level = if random_bool(0.5) { 2 } else { random_range(0..2) };
                let is_downgrade = i32::from(level) < image.feature(TRANSACTION_VERSION);
                admin.update_features(&[(TRANSACTION_VERSION.to_owned(), level)], is_downgrade).await.ok()?;
            }
            Operation::MoveTransactionCoordinator => {
                self.move_leader(&admin, &image, TRANSACTIONS_TOPIC).await?
            }
            Operation::MoveShareCoordinator => self.move_leader(&admin, &image, SHARE_STATE_TOPIC).await?,
            Operation::MoveLeader => self.move_leader(&admin, &image, self.scenario.queue_topic()).await?,
            Operation::MovePlan => move_plans::submit_or_alter(&admin, &image, &self.history).await,
            Operation::Drain => {
                self.drain(broker).await;
                self.uncordon(broker).await;
            }
            Operation::Decommission if broker_ids(&image).len() > 3 => {
                self.decommission(BrokerId(broker_ids(&image).pop()?)).await
            }
            Operation::Misuse => {
                let node = *image.brokers().keys().choose(&mut rng())?;
                misuse(&admin, node.0).await
            }
            Operation::EnableTiering => self.enable_tiering(&admin).await?,
            Operation::ToggleTiering => self.toggle_tiering(&admin, &image).await?,
            Operation::DeleteRecords => delete_records(self.session()).await?,
            Operation::MoveReplicas => {
                move_replicas(self.session(), broker, self.scenario.shape.log_dirs).await?
            }
            Operation::CreateLargeTopic | Operation::Decommission => {}
        }
        Some(())
    }

    /// Returns `None` without a response. The controller may execute the request even then.
    async fn reassign(&self, admin: &Admin, moves: &[Move]) -> Option<()> {
        for (partition, _) in moves {
            self.history.lock().placements.hand_over(partition);
        }
        admin.reassign(moves).await.ok().map(drop)
    }

    async fn move_leader(&self, admin: &Admin, image: &Image, topic: &str) -> Option<()> {
        self.reassign(admin, &[next_preferred_leader(image, topic)?]).await?;
        admin.elect_leaders(None, false).await.ok().map(drop)
    }

    /// Creates one topic for each set of fenced brokers, because only some outages leave too few racks.
    async fn create_during_outage(&self, image: &Image) {
        let fenced = image.data_brokers().filter(|broker| broker.fenced);
        let ids: Vec<String> = fenced.map(|broker| broker.id.to_string()).collect();
        // Before the first fault, a fenced broker is only starting.
        let is_outage = !ids.is_empty() && now_ms() >= FAULT_PHASE_MS.start;
        let name = format!("{OUTAGE_TOPIC_PREFIX}{}", ids.join("-"));
        let existing = image.topics().values().filter(|topic| topic.name.starts_with(OUTAGE_TOPIC_PREFIX));
        if !is_outage || existing.count() >= MAX_OUTAGE_TOPICS || image.topic_id(&name).is_some() {
            return;
        }
        // The controller gives up a rack only for a partition that would otherwise refuse writes.
        self.create_topic_with_min_isr(name.clone(), 1, REPLICATION_FACTOR as usize).await;
        // With that minimum, the cluster would tolerate the loss of no further rack.
        let topic = &ConfigResource::topic(&name);
        let usual = AlterOp::Set(self.scenario.min_insync_replicas.to_string());
        let changes = &[(MIN_INSYNC_REPLICAS.to_owned(), usual)];
        if self.image().topic_id(&name).is_some() {
            self.until(|admin| async move { admin.alter_configs(topic, changes, false).await.is_ok() }).await;
        }
    }

    async fn remove_and_return_replica(&self, admin: &Admin, image: &Image) -> Option<()> {
        let partition = image.topic_by_name(COMPACTED_TOPIC)?.partition(0)?;
        let all: Vec<i32> = partition.replicas.iter().map(|replica| replica.0).collect();
        let active: Vec<i32> = all.iter().copied().filter(|id| image.is_active(BrokerId(*id))).collect();
        if (all.len(), active.len()) != (3, 2) {
            return None;
        }
        let change = |replicas: &[i32]| [(TopicPartition::new(COMPACTED_TOPIC, 0), Some(replicas.to_vec()))];
        let count = || self.image().topic_by_name(COMPACTED_TOPIC).map(|it| it.partitions[0].replicas.len());
        self.reassign(admin, &change(&active)).await;
        sleep_ms(random_range(1_000..3_000)).await;
        if count() == Some(2) {
            let restore = &change(&all);
            self.until(|admin| async move {
                self.reassign(&admin, restore).await.is_some() && count() == Some(3)
            })
            .await;
            self.history.lock().coverage.count(Path::ReplicaReturned);
        }
        Some(())
    }

    pub async fn create_topic(&self, name: String, partitions: i32) {
        self.create_topic_with_min_isr(name, partitions, self.scenario.min_insync_replicas).await;
    }

    async fn create_topic_with_min_isr(&self, name: String, partitions: i32, min_insync_replicas: usize) {
        let Some(admin) = self.connect().await else { return };
        let mut configs = vec![(MIN_INSYNC_REPLICAS.to_owned(), min_insync_replicas.to_string())];
        let specific = match (&*name, self.scenario.retention) {
            (TRIMMED_TOPIC, Some(limits)) => {
                let mut settings = vec![
                    ("retention.ms", limits.ms.to_string()),
                    ("retention.bytes", limits.bytes.to_string()),
                    ("segment.ms", "500".to_owned()),
                ];
                if !limits.counts_arrival {
                    settings.push(("ottla.retention.arrival.enable", "false".to_owned()));
                }
                settings
            }
            (COMPACTED_TOPIC, _) => {
                vec![("cleanup.policy", "compact".to_owned()), ("segment.ms", "500".to_owned())]
            }
            (DEAD_LETTER_TOPIC, _) => vec![("errors.deadletterqueue.group.enable", "true".to_owned())],
            _ => Vec::new(),
        };
        configs.extend(specific.into_iter().map(|(key, value)| (key.to_owned(), value)));
        if self.scenario.has_queue && name == self.scenario.queue_topic() {
            // The clocks of the brokers are up to five seconds ahead, which shortens a delay.
            configs.push(("ottla.delivery.max.delay.ms".to_owned(), "7000".to_owned()));
        }
        if let Some(tiering) = self.scenario.tiering {
            let is_tiered = name != MAIN_TOPIC || tiering.main_topic_from_ms.is_none();
            configs.push((tier::ENABLE.to_owned(), is_tiered.to_string()));
            if let Some(retention_ms) = tiering.local_retention_ms {
                configs.push(("local.retention.ms".to_owned(), retention_ms.to_string()));
            }
        }
        let topic = NewTopic {
            name,
            partitions: Some(partitions),
            replication_factor: Some(REPLICATION_FACTOR),
            assignments: Vec::new(),
            configs,
        };
        for (name, result) in admin.create_topics(&[topic], false).await.unwrap_or_default() {
            let is_committed = self.image().topic_by_name(&name).is_some();
            assert!(result.is_err() || is_committed, "CreateTopics succeeded before {name} was committed");
        }
    }

    pub async fn configure_group(&self, group: &str, settings: Vec<(&str, String)>) {
        let resource = &ConfigResource { kind: ResourceKind::Group, name: group.to_owned() };
        let changes: &Vec<_> =
            &settings.into_iter().map(|(key, value)| (key.to_owned(), AlterOp::Set(value))).collect();
        self.until(|admin| async move {
            let result = admin.alter_configs(resource, changes, false).await;
            assert!(now_ms() < DEADLINE_MS, "group {group} cannot be configured: {result:?}");
            result.is_ok()
        })
        .await;
    }

    async fn create_or_delete(&self, admin: &Admin) {
        let image = self.image();
        let existing =
            image.topics().values().filter(|topic| topic.name.starts_with(TEMPORARY_TOPIC_PREFIX)).nth(1);
        match existing {
            Some(topic) => _ = admin.delete_topics(&[topic.name.to_string()]).await,
            None => self.create_topic(format!("{TEMPORARY_TOPIC_PREFIX}{}", now_ms()), 2).await,
        }
    }

    /// Repeats `attempt`, each time through a random broker, until it returns true.
    async fn until<F: Future<Output = bool>>(&self, attempt: impl Fn(Admin) -> F) {
        loop {
            if let Some(admin) = self.connect().await
                && attempt(admin).await
            {
                return;
            }
            sleep_ms(300).await;
        }
    }

    /// Cordons the broker and moves its replicas away for up to ten seconds. Returns whether it is empty.
    async fn drain(&self, broker: BrokerId) -> bool {
        let deadline_ms = now_ms() + 10_000;
        self.until(|admin| async move {
            let is_cordoned = admin.cordon(broker.0, true).await.is_ok();
            self.reassign(&admin, &moves_off(&self.image(), broker)).await;
            is_cordoned && self.image().replica_count(broker) == 0 || now_ms() > deadline_ms
        })
        .await;
        // Reassignments that were requested before the drain may still be on their way.
        sleep_ms(2_000).await;
        self.image().replica_count(broker) == 0
    }

    async fn uncordon(&self, broker: BrokerId) {
        self.until(|admin| async move {
            admin.cordon(broker.0, false).await.is_ok() || self.image().broker(broker).is_none()
        })
        .await;
    }

    async fn decommission(&self, broker: BrokerId) {
        if !self.drain(broker).await {
            return self.uncordon(broker).await;
        }
        self.history.lock().decommissioned.push(broker);
        self.until(|admin| async move {
            let _ = admin.force_unregister(broker.0).await;
            self.image().broker(broker).is_none()
        })
        .await;
    }
}

async fn configure(admin: &Admin, resource: ConfigResource, key: &str, value: Option<u32>) {
    let operation = value.map_or(AlterOp::Delete, |value| AlterOp::Set(value.to_string()));
    let _ = admin.alter_configs(&resource, &[(key.to_owned(), operation)], false).await;
}

async fn misuse(admin: &Admin, broker: i32) {
    match random_range(0..10) {
        0..6 => {
            let request = PermitRequest {
                broker,
                broker_epoch: None,
                duration_ms: random_range(500..15_000),
                force: random_bool(0.5),
                dry_run: random_bool(0.2),
                reason: "simulation".to_owned(),
                single_replica: None,
            };
            let _ = admin.ask_permit(request).await;
        }
        6..9 => _ = admin.release_permit(broker, random_range(0..20)).await,
        _ => _ = admin.force_unregister(broker).await,
    }
}

/// A partition and its new replicas. Without replicas, its current reassignment is cancelled.
type Move = (TopicPartition, Option<Vec<i32>>);

fn random_reassignment(image: &Image, replicas: usize) -> Option<Move> {
    let topic = image.topics().values().choose(&mut rng())?;
    let (index, partition) = (0..).zip(&topic.partitions).choose(&mut rng())?;
    let mut brokers = broker_ids(image);
    brokers.shuffle(&mut rng());
    let target = brokers.get(..replicas)?.to_vec();
    let is_cancelled = partition.is_reassigning() && random_bool(0.4);
    Some((TopicPartition::new(&*topic.name, index), (!is_cancelled).then_some(target)))
}

/// The registered nodes that can hold replicas, in ascending order.
pub(super) fn broker_ids(image: &Image) -> Vec<i32> {
    image.data_brokers().map(|broker| broker.id.0).collect()
}

fn next_preferred_leader(image: &Image, topic: &str) -> Option<Move> {
    let (index, partition) = (0..).zip(&image.topic_by_name(topic)?.partitions).choose(&mut rng())?;
    let mut replicas: Vec<i32> = partition.replicas.iter().map(|replica| replica.0).collect();
    replicas.rotate_left(1);
    (!partition.is_reassigning()).then(|| (TopicPartition::new(topic, index), Some(replicas)))
}

fn moves_off(image: &Image, broker: BrokerId) -> Vec<Move> {
    let moves = image.partitions_of(broker).filter_map(|id| {
        let partition = image.partition(id).filter(|partition| !partition.is_reassigning())?;
        let spares = image.data_brokers().filter(|other| !partition.replicas.contains(&other.id));
        let spare = spares.choose(&mut rng())?.id;
        let target =
            partition.replicas.iter().map(|replica| if *replica == broker { spare.0 } else { replica.0 });
        Some((TopicPartition::new(&*image.topic(id.topic_id)?.name, id.partition), Some(target.collect())))
    });
    moves.collect()
}
