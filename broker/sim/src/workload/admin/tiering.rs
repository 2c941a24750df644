//! Turns the tiering of topics on and off.

use super::{Administrator, Move, REPLICATION_FACTOR, broker_ids};
use crate::system::now_ms;
use crate::workload::session::{MAIN_TOPIC, TRIMMED_TOPIC, sleep_ms};
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_client::{Admin, AlterOp, ConfigResource};
use ottla_metadata::{Image, PartitionImage};
use ottla_types::{BrokerId, TopicPartition, tier};
use rand::seq::SliceRandom;
use rand::{random_bool, random_range, rng};

const TOPIC_RESOURCE: i8 = 2;

impl Administrator {
    pub(super) async fn enable_tiering(&self, admin: &Admin) -> Option<()> {
        if now_ms() < self.scenario.tiering?.main_topic_from_ms? {
            return None;
        }
        turn_on(admin, MAIN_TOPIC).await
    }

    /// Takes a replica from each partition, and adds one while or after the tiering ends. That replica has missed the
    /// comparison, and it may be the old one with its old log.
    pub(super) async fn toggle_tiering(&self, admin: &Admin, image: &Image) -> Option<()> {
        if !image.is_tiered(TRIMMED_TOPIC) {
            return turn_on(admin, TRIMMED_TOPIC).await;
        }
        if random_bool(0.2) {
            return self.turn_off().await;
        }
        self.reassign(admin, &moves(image, |partition| without_one_replica(image, partition))).await;
        let keeps_tiering = random_bool(0.3);
        let end = async {
            if !keeps_tiering {
                sleep_ms(50).await;
                self.turn_off().await;
            }
        };
        let refill = async {
            sleep_ms(random_range(40..200)).await;
            self.until(|admin| async move {
                let image = self.image();
                let refills = moves(&image, |partition| with_all_replicas(&image, partition));
                self.reassign(&admin, &refills).await.is_some()
            })
            .await;
        };
        tokio::join!(end, refill);
        self.move_leader(admin, &self.image(), TRIMMED_TOPIC).await
    }

    /// Asks any broker, because only a forwarded request can be delayed between its comparison and the controller.
    async fn turn_off(&self) -> Option<()> {
        let set = |key: &'static str, value: &'static str| {
            AlterableConfig::default().with_name(key.into()).with_value(Some(value.into()))
        };
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(TRIMMED_TOPIC.into())
            .with_configs(vec![set(tier::ENABLE, "false"), set("remote.log.delete.on.disable", "true")]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let broker = random_range(1..=self.scenario.shape.brokers);
        let response = self.session().broker(broker).await?.send(request).await.ok()?;
        tracing::info!(refusal = ?response.responses[0].error_message, "asked to turn tiering off");
        Some(())
    }
}

async fn turn_on(admin: &Admin, topic: &str) -> Option<()> {
    let changes = [(tier::ENABLE.to_owned(), AlterOp::Set("true".to_owned()))];
    admin.alter_configs(&ConfigResource::topic(topic), &changes, false).await.ok()
}

fn moves(image: &Image, target_of: impl Fn(&PartitionImage) -> Vec<BrokerId>) -> Vec<Move> {
    let partitions = image.topic_by_name(TRIMMED_TOPIC).into_iter().flat_map(|topic| &topic.partitions);
    let mut moves = Vec::new();
    for (index, partition) in (0..).zip(partitions) {
        let target = target_of(partition).iter().map(|broker| broker.0).collect();
        moves.push((TopicPartition::new(TRIMMED_TOPIC, index), Some(target)));
    }
    moves
}

/// Leaves out a replica that is down, or else the one with the highest id. The others thus tend to have equal logs.
fn without_one_replica(image: &Image, partition: &PartitionImage) -> Vec<BrokerId> {
    let mut replicas = partition.replicas.to_vec();
    replicas.sort_by_key(|broker| (!image.is_active(*broker), *broker));
    replicas.truncate(REPLICATION_FACTOR as usize - 1);
    replicas
}

fn with_all_replicas(image: &Image, partition: &PartitionImage) -> Vec<BrokerId> {
    let mut brokers: Vec<BrokerId> = broker_ids(image).into_iter().map(BrokerId).collect();
    brokers.shuffle(&mut rng());
    brokers.sort_by_key(|broker| !partition.replicas.contains(broker));
    brokers.truncate(REPLICATION_FACTOR as usize);
    brokers
}
