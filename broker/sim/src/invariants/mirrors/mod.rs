//! The properties of topics that two clusters share through a mirror.
//!
//! The metadata and the internal topics of each cluster are checked as in the other profiles. The service checks
//! the records of its compacted topic itself, so only the states of that topic are followed here.

pub mod copy;
pub mod ledger;
pub mod replicas;
pub mod stop;

use crate::coverage::{Coverage, Path};
use crate::history::History;
use crate::network::Site;
use crate::records::Record;
use crate::scenario::Scenario;
use crate::workload::mirror::service;
use ledger::{Ledger, is_reset};
use ottla_metadata::{Image, Mirrored};
use ottla_node::probe::Event;
use ottla_replication_core::Leader;
use ottla_types::mirror::MirrorState;
use ottla_types::{BrokerId, TopicIdPartition, TopicPartition, is_internal_topic};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct Mirrors {
    /// Each partition at both sites.
    pub ledgers: BTreeMap<TopicPartition, [Ledger; 2]>,
    /// The states that partitions have entered in this millisecond, with their leaders.
    pub transitions: Vec<(Site, MirrorState, BrokerId)>,
    pub coverage: Coverage,
}

impl Mirrors {
    /// The partition at `site`, and at the other site.
    pub fn sides(&mut self, site: Site, partition: &TopicPartition) -> (&mut Ledger, &mut Ledger) {
        let new = |site| Ledger { name: format!("{partition} at {site:?}"), ..Ledger::default() };
        let [east, west] = self.ledgers.entry(partition.clone()).or_insert_with(|| Site::BOTH.map(new));
        if site == Site::East { (east, west) } else { (west, east) }
    }

    /// Records an event of a broker of either cluster, and checks the properties that it affects.
    pub fn observe(
        &mut self,
        history: &mut History,
        scenario: &Scenario,
        broker: BrokerId,
        event: Event<'_>,
    ) {
        let site = scenario.site;
        if let Event::MetadataApplied(image) = event
            && image.offset() > history.image.offset()
        {
            self.observe_image(site, image);
        }
        let Some(partition) = shared_partition(&history.image, &event) else {
            super::observe(history, scenario, broker, event);
            let table = history.image.topic_id(service::TOPIC);
            history.brokers.entry(broker).or_default().changed_logs.retain(|id| Some(id.topic_id) != table);
            return;
        };
        if partition.topic == service::TOPIC {
            if matches!(event, Event::Compacting { .. }) && !self.sides(site, &partition).0.is_writable() {
                self.coverage.count(Path::MirrorCompactedCopy);
            }
            return;
        }
        let (ledger, source) = self.sides(site, &partition);
        match event {
            Event::Appended { epoch, base_offset, batch, .. } => {
                for record in ledger::entries(batch) {
                    let offset = base_offset + record.offset - batch.header.base_offset;
                    let record = Record { offset, epoch, ..record };
                    copy::append_is_allowed(ledger, source, &record);
                    let may_reset = batch.header.record_count == 0;
                    assert!(may_reset || !is_reset(&record), "{} has a needless reset marker", ledger.name);
                    ledger.appended.insert((epoch, offset), record);
                }
            }
            Event::LeaderUpdated { id, leader } => {
                if let Some(path) = observe_leader(history, broker, id, leader, ledger, source) {
                    self.coverage.count(path);
                }
            }
            Event::RecordsDeleted { log, .. } => {
                ledger.log_start_offset = ledger.log_start_offset.max(log.log_start_offset());
            }
            _ => {}
        }
    }

    fn observe_image(&mut self, site: Site, image: &Image) {
        for topic in image.topics().values().filter(|topic| !is_internal_topic(&topic.name)) {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let mirror = image.mirrored(TopicIdPartition { topic_id: topic.id, partition: index });
                let (ledger, source) = self.sides(site, &TopicPartition::new(&*topic.name, index));
                let before = std::mem::replace(&mut ledger.state, mirror.as_ref().map(Mirrored::state));
                ledger.leader = Some(partition.leader);
                ledger.may_truncate |= partition.replicas.len() == 1;
                if ledger.is_writable() {
                    ledger.writable_epochs.insert(partition.leader_epoch);
                } else if ledger.state.is_some_and(MirrorState::is_copying) {
                    ledger.copying_epochs.insert(partition.leader_epoch);
                }
                let Some(mirror) = mirror.filter(|_| before != ledger.state) else { continue };
                tracing::info!(
                    end = ledger.end(),
                    source_end = source.end(),
                    "{} is {}",
                    ledger.name,
                    mirror.state()
                );
                match mirror.state() {
                    _ if &*topic.name == service::TOPIC => {}
                    MirrorState::Failed => {
                        copy::failure_has_cause(ledger, source, mirror.partition.to_failure().as_ref())
                    }
                    MirrorState::Draining => ledger.promised_end = Some(source.end()),
                    MirrorState::Stopping => {}
                    MirrorState::Stopped => {
                        let path = stop::check(ledger, source, &mirror.partition);
                        path.into_iter().for_each(|path| self.coverage.count(path))
                    }
                    _ => ledger.promised_end = None,
                }
                self.transitions.push((site, mirror.state(), partition.leader));
            }
        }
    }
}

/// The partition whose records the event is about, unless its topic is internal.
fn shared_partition(image: &Image, event: &Event<'_>) -> Option<TopicPartition> {
    let (Event::Appended { id, .. }
    | Event::LeaderUpdated { id, .. }
    | Event::Acknowledged { id, .. }
    | Event::Compacting { id, .. }
    | Event::RetentionApplied { id, .. }
    | Event::RecordsDeleted { id, .. }) = event
    else {
        return None;
    };
    let topic = image.topic(id.topic_id).filter(|topic| !is_internal_topic(&topic.name))?;
    Some(TopicPartition::new(&*topic.name, id.partition))
}

/// Follows elections and the high watermark. Returns the counted path that the leader has taken.
fn observe_leader(
    history: &mut History,
    broker: BrokerId,
    id: TopicIdPartition,
    leader: &Leader,
    ledger: &mut Ledger,
    source: &Ledger,
) -> Option<Path> {
    let (epoch, high_watermark, mut path) = (leader.leader_epoch(), leader.high_watermark(), None);
    let state = history.brokers.entry(broker).or_default();
    let previous = state.leaderships.insert(id, (epoch, high_watermark)).filter(|(last, _)| *last == epoch);
    if previous.is_none() && ledger.begin_epoch(epoch, leader.log_end_offset()) && ledger.state.is_some() {
        let was_writable = !ledger.writable_epochs.is_empty();
        path = Some(if was_writable { Path::MirrorFailbackTruncated } else { Path::MirrorRecoveryTruncated });
    }
    let checked = previous.map_or(0, |(_, checked)| checked);
    assert!(checked <= high_watermark, "the high watermark of {} moved back", ledger.name);
    if checked == high_watermark {
        return path;
    }
    let log = state.logs[&id].lock();
    for offset in checked.max(log.log_start_offset())..high_watermark.min(ledger.superseded_from(epoch)) {
        let written_in = log.epochs().iter().rfind(|(_, start)| *start <= offset);
        let record = written_in.and_then(|(epoch, _)| ledger.appended.get(&(*epoch, offset)));
        if offset < ledger.end() {
            assert_eq!(
                ledger.committed.get(&offset),
                record,
                "a committed record of {} has changed",
                ledger.name
            );
        } else if let Some(&record) = record {
            copy::continues_source(ledger, source, &record);
            path = path.or((offset > ledger.end()).then_some(Path::MirrorOvertaken));
            ledger.committed.insert(offset, record);
        }
    }
    path
}
