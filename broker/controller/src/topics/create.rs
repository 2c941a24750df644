//! Handles the CreateTopics request.

use super::super::draft::Draft;
use super::super::validate_configs;
use super::super::{Controller, ControllerResult, Reply};
use super::batch::{check_limit, for_each_topic};
use super::place::{self, NewSet};
use super::{ApiError, CreateTopic, CreatedTopic, names, racks};
use ottla_metadata::memory::{Claimant, Use};
use ottla_metadata::placement::Demand;
use ottla_metadata::record::{Config, Topic, topic_id_bytes};
use ottla_metadata::{
    ConfigResource, ConfigResourceKind, DEFAULT_MIN_ISR, Image, LIMITED_FACTOR, MIN_INSYNC_REPLICAS,
    footprint,
};
use ottla_types::settings::PLACEMENT_RACKS;
use ottla_types::{BrokerId, ErrorCode, TopicId, uuid_from_random_bits};
use std::collections::BTreeMap;

impl Controller {
    pub(in super::super) fn create_topics(
        &mut self,
        now_ms: u64,
        topics: Vec<CreateTopic>,
        validate_only: bool,
    ) -> ControllerResult {
        let mut draft = self.draft();
        let mut results = for_each_topic(
            topics,
            |topic| &topic.name,
            |mut topic, remaining| {
                self.apply_internal_defaults(now_ms, &mut topic)?;
                self.create_topic(&mut draft, &topic, remaining)
            },
        );
        if validate_only {
            for created in results.iter_mut().filter_map(|(_, result)| result.as_mut().ok()) {
                created.topic_id = TopicId::ZERO;
            }
            return ControllerResult::reply(Reply::CreateTopics(results));
        }
        self.finish(draft, Reply::CreateTopics(results))
    }

    pub(in super::super) fn create_topic(
        &mut self,
        draft: &mut Draft,
        topic: &CreateTopic,
        remaining: &mut usize,
    ) -> Result<CreatedTopic, ApiError> {
        if draft.image.topic_id(&topic.name).is_some() {
            let message = format!("Topic '{}' already exists.", topic.name);
            return Err(ApiError::new(ErrorCode::TopicAlreadyExists, message));
        }
        names::check(&topic.name)?;
        self.check_not_restoring()?;
        names::check_collision(&draft.image, &topic.name)?;
        for (key, value) in &topic.configs {
            let value = value.as_ref().ok_or_else(|| null_value(key))?;
            validate_configs::check(ConfigResourceKind::Topic, &topic.name, key, value)?;
            crate::share_configs::check(&self.image, &self.config.file, key, value)?;
            self.check_placement_setting(&topic.name, key, value)?;
            Self::check_backup_setting(&self.image, key)?;
        }
        let sets = self.replica_sets(&draft.image, topic, *remaining)?;
        let replication_factor = sets.first().map_or(0, |set| set.replicas.len());
        let mut configs: BTreeMap<String, String> =
            topic.configs.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
        configs
            .insert(DEFAULT_MIN_ISR.to_owned(), draft.image.default_min_isr(replication_factor).to_string());
        if self.is_factor_limited(&draft.image, topic) {
            configs.insert(LIMITED_FACTOR.to_owned(), replication_factor.to_string());
        }
        let is_tiered = self.check_tiering(&draft.image, &topic.name, &configs)?;
        if !ottla_types::is_internal_topic(&topic.name) {
            self.check_capacity(&draft.image, &sets, footprint::topic_bytes(&topic.name))?;
            let setting_bytes = footprint::setting_bytes(&ConfigResource::topic(&topic.name), &configs);
            self.check_memory(&draft.image, Use::Settings, Claimant::Existing, setting_bytes)?;
        }
        let partitions = self.new_partitions(&draft.image, 0, &sets)?;
        self.mutation_quota.charge(sets.len())?;
        *remaining -= sets.len();

        let topic_id = self.new_topic_id(&draft.image);
        draft.push(Topic { name: topic.name.clone(), topic_id: topic_id_bytes(topic_id) });
        for (key, value) in configs {
            draft.push(Config {
                resource_type: ConfigResourceKind::Topic.id(),
                resource_name: topic.name.clone(),
                key,
                value: Some(value),
            });
        }
        draft.set_tiered(topic_id, is_tiered);
        self.adjust_backup(draft, topic_id, true);
        place::record(draft, topic_id, partitions, &sets);
        Ok(CreatedTopic {
            topic_id,
            partitions: sets.len() as i32,
            replication_factor: replication_factor as i16,
        })
    }

    fn is_factor_limited(&self, image: &Image, topic: &CreateTopic) -> bool {
        let allowed = racks::parse(topic.setting(PLACEMENT_RACKS));
        topic.replication_factor == -1
            && topic.assignments.is_empty()
            && image.default_factor(&allowed, &self.config.file).is_limited
    }

    /// Returns each partition's replicas, from the manual assignment or from placement.
    pub(crate) fn replica_sets(
        &mut self,
        image: &Image,
        topic: &CreateTopic,
        remaining: usize,
    ) -> Result<Vec<NewSet>, ApiError> {
        let allowed = racks::parse(topic.setting(PLACEMENT_RACKS));
        if !topic.assignments.is_empty() {
            let sets = manual_sets(image, topic, remaining)?;
            racks::check(image, &allowed, sets.iter().flat_map(|set| &set.replicas))?;
            return Ok(sets);
        }
        if topic.replication_factor < -1 || topic.replication_factor == 0 {
            let message = "Replication factor must be larger than 0, or -1 to use the default value.";
            return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
        }
        if topic.partitions < -1 || topic.partitions == 0 {
            let message = "Number of partitions was set to an invalid non-positive value.";
            return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
        }
        let partitions =
            if topic.partitions == -1 { self.config.default_partitions } else { topic.partitions };
        let replication_factor = usize::try_from(topic.replication_factor)
            .unwrap_or_else(|_| image.default_factor(&allowed, &self.config.file).replicas);
        let partitions = usize::try_from(partitions).unwrap_or(0);
        check_limit(partitions, remaining)?;
        let own_minimum = topic.setting(MIN_INSYNC_REPLICAS).and_then(|value| value.trim().parse().ok());
        let min_active_replicas = own_minimum.unwrap_or_else(|| {
            let inherited = self.config.topic_policy(image, &topic.name).min_insync_replicas;
            inherited.max(image.default_min_isr(replication_factor))
        });
        self.place(image, None, &allowed, Demand { partitions, replication_factor, min_active_replicas })
    }

    fn new_topic_id(&mut self, image: &Image) -> TopicId {
        loop {
            let bits = u128::from(self.random.next_u64()) << 64 | u128::from(self.random.next_u64());
            let id = TopicId(uuid_from_random_bits(bits));
            if image.topic(id).is_none() {
                return id;
            }
        }
    }
}

fn null_value(key: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, format!("Null value not supported for topic configs: {key}"))
}

fn manual_sets(image: &Image, topic: &CreateTopic, remaining: usize) -> Result<Vec<NewSet>, ApiError> {
    let wrong = |what: &str| {
        let message = format!("A manual partition assignment was specified, but {what} was not set to -1.");
        Err(ApiError::new(ErrorCode::InvalidRequest, message))
    };
    if topic.replication_factor != -1 {
        return wrong("replication factor");
    }
    if topic.partitions != -1 {
        return wrong("numPartitions");
    }
    check_limit(topic.assignments.len(), remaining)?;
    let mut sets: BTreeMap<i32, &Vec<BrokerId>> = BTreeMap::new();
    let mut replication_factor = None;
    for assignment in &topic.assignments {
        if sets.insert(assignment.partition, &assignment.brokers).is_some() {
            let message =
                format!("Found multiple manual partition assignments for partition {}", assignment.partition);
            return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
        }
        place::check_assignment(image, assignment, replication_factor)?;
        replication_factor = Some(assignment.brokers.len());
    }
    if sets.keys().copied().ne(0..sets.len() as i32) {
        let message = "partitions should be a consecutive 0-based integer sequence";
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    Ok(sets.into_values().map(|replicas| NewSet::manual(replicas)).collect())
}
