//! The properties that every run checks. A violation panics, which ends the run.
//!
//! Most are checked at the event that could violate them. The state machines of the pure crates and
//! `ottla-storage` additionally run their own `check()` after every event.

pub mod availability;
pub mod backup;
pub mod clients;
pub mod compaction;
pub mod coordinators;
mod copies;
pub mod directories;
pub mod groups;
pub mod health;
mod leadership;
pub mod logs;
mod metadata;
pub mod mirrors;
pub mod outage;
mod permits;
pub mod queues;
pub mod recovery;
pub mod retention;
pub mod spread;
pub mod staleness;
pub mod tiers;
pub mod transactions;

use crate::coverage::Path;
use crate::history::History;
use crate::records::{self, Record, RecordId};
use crate::scenario::{LOG_DIRS, Profile, Scenario};
use crate::system::now_ms;
use crate::workload::TRIMMED_TOPIC;
use ottla_metadata::Image;
use ottla_node::probe::Event;
use ottla_storage::LogHandle;
use ottla_types::{BrokerId, SHARE_STATE_TOPIC, TopicIdPartition, is_internal_topic};
use std::sync::Arc;

/// Records an event of `broker` and checks the properties that it affects.
pub fn observe(history: &mut History, scenario: &Scenario, broker: BrokerId, event: Event<'_>) {
    let state = history.brokers.entry(broker).or_default();
    match event {
        Event::LeadershipChanged(leadership) => metadata::one_controller_per_term(history, leadership),
        Event::MetadataApplied(image) => {
            state.metadata_offset = image.offset();
            observe_image(history, scenario.profile, image);
        }
        Event::ReplicaLog { id, log: Some(log) } => observe_log(history, broker, id, log),
        Event::ReplicaLog { id, log: None } => _ = state.logs.remove(&id),
        Event::Appended { id, epoch, base_offset, batch } => {
            // The clients of a mirror run check their queue themselves.
            if scenario.has_queue && history.image.topic_id(SHARE_STATE_TOPIC) == Some(id.topic_id) {
                queues::state::observe_appended(
                    &mut history.partition(id).share_writes,
                    epoch,
                    base_offset,
                    batch,
                );
            }
            if scenario.tiering.is_some() {
                let bytes = batch.header.total_bytes() as u64;
                history.partition(id).tier.batch_bytes.insert((base_offset, epoch), bytes);
            }
            for (offset, record) in (base_offset..).zip(records::parse_batch(batch)) {
                history.partition(id).appended.insert((epoch, offset), Record { offset, epoch, ..record });
                if scenario.retention.is_some() {
                    retention::observe_arrival(history.partition(id), epoch, offset);
                }
                if scenario.has_backup() {
                    history.partition(id).timeline.appended_ms.insert((epoch, offset), now_ms());
                }
                if let RecordId::Marker { producer, outcome, .. } = record.id {
                    history.decisions.is_replicated(producer, outcome, "a marker");
                }
            }
        }
        Event::LeaderUpdated { id, leader } => {
            if let Some(joining) = leader.maximal_isr().nth(leader.isr().len()) {
                history.isr_expansion = Some((broker, joining));
            }
            let known = history.partition(id).committed.len();
            if leadership::observe(history, broker, id, leader) {
                copies::electable_replicas_are_complete(history, id);
                for index in known..history.partition(id).committed.len() {
                    let (record, _) = history.partition(id).committed[index];
                    history.partition(id).timeline.committed_ms.push(now_ms());
                    transactions::observe_committed(history, broker, id, record);
                    queues::observe_committed(history, scenario, id, record);
                }
            }
        }
        Event::FollowerFetched { fetch_epoch, leader } => {
            leadership::fetch_is_of_current_epoch(fetch_epoch, leader)
        }
        Event::Acknowledged { id, leader, end_offset } => {
            copies::enough_at_ack(history, id, leader, end_offset)
        }
        // The start of a tiered log also moves without an event, so it is checked after each step of its broker.
        Event::RetentionApplied { .. } if scenario.tiering.is_some() => {}
        Event::RecordsDeleted { id, log, .. } if scenario.tiering.is_some() => {
            tiers::replicas::observe_deletion(history.partition(id), log)
        }
        Event::RetentionApplied { id, log, high_watermark } => {
            let limits = scenario.retention.filter(|_| &*log.partition().topic == TRIMMED_TOPIC);
            state.changed_logs.extend(limits.map(|_| id));
            retention::removes_only_surplus(history, id, limits, log, high_watermark);
        }
        Event::RecordsDeleted { id, log, high_watermark } => {
            retention::deletion_was_requested(history.partition(id), log, high_watermark)
        }
        Event::Compacting { id, end_offset } => {
            state.changed_logs.insert(id);
            compaction::pass_is_below_stable_offset(history.partition(id), end_offset);
            if history.image.topic_id(SHARE_STATE_TOPIC) == Some(id.topic_id) {
                history.coverage.count(Path::CompactedShareState);
            } else if history.image.topic(id.topic_id).is_some_and(|topic| is_internal_topic(&topic.name)) {
                history.coverage.count(Path::CompactedInternalTopic);
            }
        }
        Event::Moving => {}
        Event::Moved { id, log } => {
            directories::move_loses_nothing(&state.logs[&id].lock(), &log.lock());
            state.logs.insert(id, log.clone());
            state.changed_logs.insert(id);
            history.coverage.count(Path::LogMoved);
        }
    }
}

fn observe_log(history: &mut History, broker: BrokerId, id: TopicIdPartition, log: &LogHandle) {
    let state = history.brokers.entry(broker).or_default();
    if state.logs.insert(id, log.clone()).is_none_or(|known| !Arc::ptr_eq(&known, log)) {
        state.changed_logs.insert(id);
        if !log.lock().dir().starts_with(LOG_DIRS[0]) {
            history.coverage.count(Path::LogInFurtherDirectory);
        }
    }
}

fn observe_image(history: &mut History, profile: Profile, image: &Image) {
    if let Some(first) = history.images.get(&image.offset()) {
        return assert!(first == image, "brokers have different metadata at offset {}", image.offset());
    }
    history.images.insert(image.offset(), image.clone());
    metadata::snapshot_reproduces(image);
    metadata::isr_is_consistent(image);
    if image.offset() > history.image.offset() {
        metadata::topic_ids_are_new(history, image);
        let before = std::mem::replace(&mut history.image, image.clone());
        metadata::changes_are_valid(&before, image);
        metadata::ready_brokers_have_a_full_quorum(history, image);
        history.replacements.observe(&before, image, history.controllers.len());
        tiers::ends::observe(history, &before);
        permits::check(&before, image);
        availability::check(profile, history.starved, &before, image);
        history.placements.observe(&before, image, &mut history.coverage);
        history.partitions.keys().for_each(|id| copies::electable_replicas_are_complete(history, *id));
    }
}
