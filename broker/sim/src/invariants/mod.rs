//! The properties that every run checks. A violation panics, which ends the run.
//!
//! Most are checked at the event that could violate them. The state machines of `ottla-core` and
//! `ottla-storage` additionally run their own `check()` after every event.

pub mod availability;
pub mod clients;
mod copies;
pub mod groups;
mod leadership;
mod metadata;
mod permits;
pub mod recovery;
pub mod transactions;

use crate::history::History;
use crate::records::{self, RecordId};
use crate::scenario::Profile;
use ottla_core::metadata::Image;
use ottla_server::probe::Event;
use ottla_types::BrokerId;

/// Records an event of `broker` and checks the properties that it affects.
pub fn observe(history: &mut History, profile: Profile, broker: BrokerId, event: Event<'_>) {
    let state = history.brokers.entry(broker).or_default();
    match event {
        Event::LeadershipChanged(leadership) => metadata::one_controller_per_term(history, leadership),
        Event::MetadataApplied(image) => {
            state.metadata_offset = image.offset();
            observe_image(history, profile, image);
        }
        Event::ReplicaLog { id, log: Some(log) } => _ = state.logs.insert(id, log.clone()),
        Event::ReplicaLog { id, log: None } => _ = state.logs.remove(&id),
        Event::Appended { id, epoch, base_offset, batch } => {
            for (offset, record) in (base_offset..).zip(records::parse_batch(batch)) {
                history.partition(id).appended.insert((epoch, offset), record.id);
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
                    transactions::observe_committed(history, broker, id, record);
                }
            }
        }
        Event::FollowerFetched { fetch_epoch, leader } => {
            leadership::fetch_is_of_current_epoch(fetch_epoch, leader)
        }
        Event::Acknowledged { id, leader, end_offset } => {
            copies::enough_at_ack(history, id, leader, end_offset)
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
        permits::check(&before, image);
        availability::check(profile, &before, image);
        history.partitions.keys().for_each(|id| copies::electable_replicas_are_complete(history, *id));
    }
}
