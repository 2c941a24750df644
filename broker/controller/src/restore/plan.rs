//! Turns a backup into commands for the controller.

use super::{COORDINATOR_TOPICS, KeptRetention, is_copied_as_is};
use crate::{CreateTopic, RestoredTier, TierCommand, TopicToRestore};
use ottla_metadata::diagnostics::Examples;
use ottla_metadata::record::TopicTier;
use ottla_metadata::recovery::{Generation, producer_id_after};
use ottla_metadata::{ConfigResource, Image, MetadataRecord, TopicImage, placement};
use ottla_types::backup::Cut;
use ottla_types::settings::PLACEMENT_RACKS;
use ottla_types::{LeaderEpoch, Offset, TimestampMs, TopicId, is_internal_topic};
use prost::Message;
use std::collections::BTreeMap;

const RECORDS_PER_COMMAND: usize = 500;
const TOPICS_PER_COMMAND: usize = 16;

/// Everything up to [`TierCommand::FinishRestore`]. ACLs precede the topics that they protect, and the coordinators
/// come last, because they need the ends of all partitions.
#[derive(Debug)]
pub struct Steps {
    pub commands: Vec<TierCommand>,
    pub warnings: Vec<String>,
}

/// What the manifests show.
#[derive(Debug)]
pub struct Uploads {
    /// The partitions of each tiered topic.
    pub end_offsets: BTreeMap<TopicId, Vec<Offset>>,
    /// The partitions of each topic that returns to a moment.
    pub cuts: BTreeMap<TopicId, Vec<Cut>>,
    /// The state of the groups and queues at that moment.
    pub coordinator_objects: Option<Vec<String>>,
    /// The highest epoch of their authors.
    pub latest_epoch: LeaderEpoch,
}

impl Steps {
    pub fn plan(
        root: &str,
        backup: &Image,
        target: &Image,
        retention: &KeptRetention,
        uploads: Uploads,
        now: TimestampMs,
    ) -> Result<Self, String> {
        let Uploads { mut end_offsets, mut cuts, coordinator_objects, latest_epoch } = uploads;
        let partitions = backup.topics().values().flat_map(|topic| &topic.partitions);
        let latest_epoch = partitions.map(|partition| partition.leader_epoch).fold(latest_epoch, Ord::max);
        let generation =
            Generation::of_leader_epoch(latest_epoch).max(Generation::of_offset(backup.offset()));
        let generation = generation.next().ok_or("the source has been recovered or restored too often")?;
        let leader_epoch = generation.starting_leader_epoch(now.unsigned_abs() / 100);

        let next_producer_id = producer_id_after(backup.next_producer_id(), now);
        let mut commands =
            vec![TierCommand::BeginRestore { root: root.to_owned(), next_producer_id, coordinator_objects }];
        let copied: Vec<MetadataRecord> = backup.to_records().filter(is_copied_as_is).collect();
        for records in copied.chunks(RECORDS_PER_COMMAND) {
            commands.push(TierCommand::RestoreRecords(ottla_metadata::encode(records).to_vec()));
        }

        let of_clients = backup.topics().values().filter(|topic| !is_internal_topic(&topic.name));
        let of_coordinators = COORDINATOR_TOPICS.iter().filter_map(|name| backup.topic_by_name(name));
        let mut changes = Changes::default();
        let mut topics = Vec::new();
        for topic in of_clients.chain(of_coordinators) {
            let tier = backup.folder_of(topic.id).zip(end_offsets.remove(&topic.id));
            let tier = tier.map(|(folder, end_offsets)| {
                let details = TopicTier {
                    kind: folder.kind,
                    // The moment of the source stays valid for the topics that have returned to it.
                    backed_up_since: folder.backed_up_since.map(|_| u64::from(!cuts.contains_key(&topic.id))),
                    folder_topic_id: folder.folder_topic_id.clone(),
                    cuts: cuts.remove(&topic.id).unwrap_or_default(),
                    ..TopicTier::default()
                };
                RestoredTier { id: folder.tier_id, end_offsets, details: details.encode_to_vec() }
            });
            let mut layout = changes.layout(backup, target, retention, topic);
            let uploaded_partitions = tier.as_ref().map_or(0, |tier| tier.end_offsets.len() as i32);
            if uploaded_partitions > layout.partitions {
                layout.partitions = uploaded_partitions;
                changes.with_later_partitions.push(topic.name.to_string());
            }
            topics.push(TopicToRestore { id: topic.id, layout, tier });
        }
        for topics in topics.chunks(TOPICS_PER_COMMAND) {
            commands.push(TierCommand::RestoreTopics { topics: topics.to_vec(), leader_epoch });
        }
        Ok(Self { commands, warnings: changes.warnings() })
    }
}

/// The topics that are not restored as the backup has them.
#[derive(Default)]
struct Changes {
    with_fewer_replicas: Vec<String>,
    without_racks: Vec<String>,
    with_later_partitions: Vec<String>,
    with_own_retention: Vec<String>,
    with_unknown_retention: Vec<String>,
}

impl Changes {
    fn layout(
        &mut self,
        backup: &Image,
        target: &Image,
        retention: &KeptRetention,
        topic: &TopicImage,
    ) -> CreateTopic {
        let brokers = || target.data_brokers().filter(|broker| broker.accepts_replicas());
        let wanted = topic.partitions.iter().map(|partition| partition.replicas.len()).max().unwrap_or(1);
        let replicas = wanted.min(brokers().count());
        if replicas < wanted {
            self.with_fewer_replicas.push(topic.name.to_string());
        }
        let mut settings = backup.config(&ConfigResource::topic(&*topic.name)).cloned().unwrap_or_default();
        let additions = retention.additions(backup, topic);
        if additions.iter().any(|added| !added.is_known) {
            self.with_unknown_retention.push(topic.name.to_string());
        } else if !additions.is_empty() {
            self.with_own_retention.push(topic.name.to_string());
        }
        settings.extend(additions.into_iter().map(|added| (added.key.to_owned(), added.value)));
        let racks = backup.allowed_racks(&topic.name);
        if brokers().filter(|broker| placement::is_allowed(&racks, broker.rack.as_deref())).count() < replicas
        {
            settings.remove(PLACEMENT_RACKS);
            self.without_racks.push(topic.name.to_string());
        }
        CreateTopic {
            partitions: topic.partitions.len() as i32,
            replication_factor: replicas as i16,
            configs: settings.into_iter().map(|(key, value)| (key, Some(value))).collect(),
            ..CreateTopic::with_defaults(&*topic.name)
        }
    }

    fn warnings(self) -> Vec<String> {
        let all = [
            (
                self.with_fewer_replicas,
                "This cluster has too few brokers, so these topics get fewer replicas",
            ),
            (
                self.without_racks,
                "This cluster has other racks, so these topics lose their ottla.placement.racks",
            ),
            (
                self.with_later_partitions,
                "These topics grew after the backup, and may have had further partitions that uploaded nothing",
            ),
            (
                self.with_own_retention,
                "This cluster has other defaults, so these topics keep their retention as settings of their own",
            ),
            (
                self.with_unknown_retention,
                "The backup lacks the retention that these topics had from their brokers, so it is unlimited until you set it",
            ),
        ];
        let relevant = all.into_iter().filter(|(topics, _)| !topics.is_empty());
        relevant
            .map(|(topics, text)| format!("{text}: {}.", topics.into_iter().collect::<Examples>()))
            .collect()
    }
}
