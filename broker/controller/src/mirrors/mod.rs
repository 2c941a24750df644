//! Stores mirrors, and decides the transitions of their topics and partitions.
//!
//! The controller never contacts a source. Brokers report what they find there.

mod acls;
mod defaults;
mod guards;
mod handovers;
mod reports;
mod topics;
mod transitions;

pub use reports::{PartitionEvent, PartitionReport};
pub use topics::SyncedTopic;

use super::draft::Draft;
use super::{Controller, ControllerResult, Reply, is_valid_topic_name};
use ottla_metadata::record::{Mirror, MirrorItem, ProducerIds, RemoveMirror};
use ottla_mirror_core::{AclChanges, HandoverChange, Transition};
use ottla_types::mirror::{MAX_MIRRORS, Properties};
use ottla_types::{ApiError, ErrorCode, TimestampMs, TopicId};
use std::ops::Range;

/// Bounds the text of a mirror's topic patterns.
const MAX_PATTERN_BYTES: usize = 256 << 10;
/// A cluster with a mirror continues its producer ids at a random place here, away from those of its source.
const PRODUCER_IDS: Range<i64> = 1 << 40..1 << 50;

#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum MirrorCommand {
    Store {
        config: Properties,
        source_cluster_id: String,
        is_update: bool,
    },
    /// Adds topic patterns, and readmits the retired topics that they match.
    Start {
        patterns: Vec<String>,
        readmitted: Vec<String>,
    },
    SetPaused(bool),
    /// The topics of the source with this id.
    Sync {
        source_cluster_id: String,
        topics: Vec<SyncedTopic>,
    },
    /// Applies to all of the topics, or to none.
    Transition {
        topics: Vec<TopicId>,
        transition: Transition,
    },
    /// Stops the topics of a promotion, unless their [`ottla_mirror_core::drain_version`] has changed.
    EndDrain {
        promotion: u64,
        version: u64,
    },
    /// Sent only at metadata version 8 or later.
    HandOver(Box<HandoverChange>),
    Report(Vec<PartitionReport>),
    Acls(AclChanges),
    Delete,
}

fn refuse<T>(message: String) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}

impl Controller {
    pub(super) fn alter_mirror(
        &mut self,
        name: &str,
        at: TimestampMs,
        command: MirrorCommand,
    ) -> ControllerResult {
        let mut draft = self.draft();
        match self.apply_mirror_command(&mut draft, name, at, command) {
            Ok(warnings) => {
                self.release_defaults(&mut draft, name);
                handovers::advance(&mut draft, name, at);
                self.finish(draft, Reply::Mirror(Ok(warnings)))
            }
            refused => ControllerResult::reply(Reply::Mirror(refused)),
        }
    }

    fn apply_mirror_command(
        &mut self,
        draft: &mut Draft,
        name: &str,
        at: TimestampMs,
        command: MirrorCommand,
    ) -> Result<Vec<String>, ApiError> {
        let Some(mirror) = self.image.mirrors().get(name).cloned() else {
            let MirrorCommand::Store { config, source_cluster_id, is_update: false } = command else {
                return Err(ottla_mirror_core::not_found());
            };
            let mirror =
                Mirror { name: name.to_owned(), config: config.0, source_cluster_id, ..Mirror::default() };
            return self.create_mirror(draft, mirror).map(|()| Vec::new());
        };
        let record = || Mirror::clone(&mirror.record);
        match command {
            MirrorCommand::Store { config, is_update: false, .. } if config.0 != mirror.record.config => {
                let message = "The mirror exists with other settings; use `ottla mirror update`.";
                return Err(ApiError::new(ErrorCode::DuplicateResource, message));
            }
            MirrorCommand::Store { source_cluster_id, .. }
            | MirrorCommand::Sync { source_cluster_id, .. }
                if source_cluster_id != mirror.record.source_cluster_id =>
            {
                let failure =
                    ottla_mirror_core::other_cluster(&mirror.record.source_cluster_id, &source_cluster_id);
                return Err(ApiError::new(ErrorCode::InconsistentClusterId, failure.message));
            }
            MirrorCommand::Store { config, .. } => draft.push(Mirror { config: config.0, ..record() }),
            MirrorCommand::Start { patterns, readmitted } => {
                start(draft, record(), patterns, readmitted, at)?
            }
            MirrorCommand::SetPaused(is_paused) => draft.push(Mirror { is_paused, ..record() }),
            MirrorCommand::Sync { topics, .. } => return Ok(self.sync_topics(draft, &mirror, &topics, at)),
            MirrorCommand::Transition { topics, transition } => {
                return transitions::apply(draft, name, &topics, &transition, self.random.next_u64(), at);
            }
            MirrorCommand::HandOver(change) => {
                return handovers::apply(draft, &mirror, *change, self.random.next_u64(), at);
            }
            MirrorCommand::EndDrain { promotion, version } => {
                transitions::end_drain(draft, promotion, version, at)
            }
            MirrorCommand::Report(reports) => reports.into_iter().for_each(|it| reports::apply(draft, it)),
            MirrorCommand::Acls(changes) => return Ok(self.sync_acls(draft, &mirror, &changes)),
            MirrorCommand::Delete => {
                match self.image.topics_of_mirror(name).iter().find(|it| !it.1.is_writable()) {
                    Some((topic, _)) => refuse(format!(
                        "Topic {} is still mirrored; promote, stop or delete it.",
                        topic.name
                    ))?,
                    None => {
                        handovers::keep_drills(draft, name);
                        draft.push(RemoveMirror { name: name.to_owned() })
                    }
                }
            }
        }
        Ok(Vec::new())
    }

    fn create_mirror(&mut self, draft: &mut Draft, mirror: Mirror) -> Result<(), ApiError> {
        if !is_valid_topic_name(&mirror.name) {
            let message =
                "The name of a mirror has up to 249 letters, digits, dots, underscores and hyphens.";
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        if mirror.source_cluster_id == self.image.cluster_id() {
            return refuse("The source is this cluster, or has the same cluster id.".to_owned());
        }
        if self.image.mirrors().len() >= MAX_MIRRORS {
            return refuse(format!("A cluster has at most {MAX_MIRRORS} mirrors."));
        }
        if self.image.next_producer_id().0 < PRODUCER_IDS.start {
            let skipped = self.random.next_u64() % PRODUCER_IDS.end.abs_diff(PRODUCER_IDS.start);
            let next_producer_id = PRODUCER_IDS.start.saturating_add_unsigned(skipped);
            draft.push(ProducerIds { broker_id: -1, broker_epoch: -1, next_producer_id });
        }
        draft.push(mirror);
        Ok(())
    }
}

fn start(
    draft: &mut Draft,
    mut mirror: Mirror,
    patterns: Vec<String>,
    readmitted: Vec<String>,
    at: TimestampMs,
) -> Result<(), ApiError> {
    if mirror.is_paused {
        return refuse("The mirror is paused; resume it first.".to_owned());
    }
    for pattern in patterns {
        if !mirror.started.contains(&pattern) {
            mirror.started.push(pattern);
            mirror.started_ms = at;
        }
    }
    if mirror.started.iter().map(String::len).sum::<usize>() > MAX_PATTERN_BYTES {
        return refuse(format!("The topic patterns of a mirror have at most {MAX_PATTERN_BYTES} bytes."));
    }
    for retired_topic in readmitted.into_iter().map(Some) {
        draft.push(MirrorItem {
            mirror: mirror.name.clone(),
            is_removed: true,
            retired_topic,
            ..MirrorItem::default()
        });
    }
    draft.push(mirror);
    Ok(())
}
