//! The transitions that apply to whole topics.

use super::refuse;
use super::reports::{align, diverge, fail, raise_leader_epoch, update};
use crate::draft::Draft;
use ottla_metadata::MirrorTopicImage;
use ottla_metadata::record::{MirrorPhase, MirrorTopic};
use ottla_mirror_core::{Transition, drain_version, draining};
use ottla_types::mirror::FailureCause;
use ottla_types::{ApiError, TimestampMs, TopicId};

/// `promotion` is a new id, which only `Promote` uses.
pub(super) fn apply(
    draft: &mut Draft,
    mirror: &str,
    topics: &[TopicId],
    transition: &Transition,
    promotion: u64,
    at: TimestampMs,
) -> Result<Vec<String>, ApiError> {
    // Repeating a promotion must not restart its quiet period.
    let running = topics
        .iter()
        .find_map(|id| draft.image.mirror_topic(*id).filter(|it| !it.record.has_ended())?.record.promotion);
    let (promotion, mut warnings) = (running.unwrap_or(promotion), Vec::new());
    for &id in topics {
        let topic = draft.image.mirror_topic(id).filter(|it| it.record.mirror == mirror).cloned();
        let Some((topic, name)) = topic.zip(draft.image.topic(id).map(|it| it.name.clone())) else {
            continue;
        };
        let enter =
            |phase| MirrorTopic { phase: phase as i32, promotion: None, ..MirrorTopic::clone(&topic.record) };
        match (transition, topic.record.phase()) {
            (Transition::CancelPromotion, MirrorPhase::Stopped) => {
                warnings.push(format!("topic {name} has already stopped"))
            }
            // The groups of a promoted topic then no longer wait for the source.
            (Transition::Stop, MirrorPhase::Stopped) => draft.push(enter(MirrorPhase::Stopped)),
            (Transition::Reversed, MirrorPhase::Stopped) => draft.push(MirrorTopic {
                is_reversed: true,
                is_compaction_held: false,
                ..MirrorTopic::clone(&topic.record)
            }),
            (Transition::ResumeCompaction, _) => {
                draft.push(MirrorTopic { is_compaction_held: false, ..MirrorTopic::clone(&topic.record) })
            }
            (_, MirrorPhase::Stopped) | (Transition::Reversed, _) => {}
            (Transition::Pause, MirrorPhase::Draining) => {
                warnings.push(format!("the promotion of topic {name} is cancelled"));
                cancel(draft, topic.record.promotion);
                draft.push(enter(MirrorPhase::Paused));
            }
            (Transition::Pause, MirrorPhase::Mirroring) => draft.push(enter(MirrorPhase::Paused)),
            (Transition::Resume, MirrorPhase::Paused) => draft.push(enter(MirrorPhase::Mirroring)),
            (Transition::CancelPromotion, _) => cancel(draft, topic.record.promotion),
            (Transition::Pause | Transition::Resume, _) => {}
            (&Transition::Promote { quiet_period_ms }, _) => {
                promote(draft, &name, &topic, promotion, quiet_period_ms)?
            }
            (Transition::Stop, _) => stop(draft, &topic, None, at),
            (&Transition::Recover { truncate }, _) => recover(draft, &topic, truncate),
            (Transition::Fail(failure), phase) => {
                if phase == MirrorPhase::Draining && failure.cause == FailureCause::TopicDeleted {
                    super::handovers::leave_drain(draft, &name, &topic.record);
                }
                topic.partitions.values().for_each(|it| update(draft, it, |_, record| fail(record, failure)));
            }
        }
    }
    Ok(warnings)
}

/// The topics of a promotion may share transactions, so none continues without the others.
fn cancel(draft: &mut Draft, promotion: Option<u64>) {
    for topic in promotion.map(|id| draining(&draft.image, id)).unwrap_or_default() {
        let phase = MirrorPhase::Mirroring as i32;
        draft.push(MirrorTopic { phase, promotion: None, ..MirrorTopic::clone(&topic.record) });
    }
}

/// A topic that already drains brings the other topics of its promotion along.
fn promote(
    draft: &mut Draft,
    name: &str,
    topic: &MirrorTopicImage,
    promotion: u64,
    quiet_period_ms: u64,
) -> Result<(), ApiError> {
    if let Some(stuck) = topic.mirrored().find(|it| !it.state().is_copying()) {
        let (partition, state) = (stuck.partition.partition, stuck.state());
        return refuse(format!(
            "{name}-{partition} is {state}; resume or recover it first, or accept a loss with `stop`."
        ));
    }
    let together = match topic.record.promotion {
        Some(id) if id == promotion && topic.record.quiet_period_ms == quiet_period_ms => Vec::new(),
        Some(id) => draining(&draft.image, id),
        None => vec![topic.clone()],
    };
    for topic in together {
        let (phase, promotion) = (MirrorPhase::Draining as i32, Some(promotion));
        draft.push(MirrorTopic { phase, promotion, quiet_period_ms, ..MirrorTopic::clone(&topic.record) });
    }
    Ok(())
}

pub(super) fn end_drain(draft: &mut Draft, promotion: u64, version: u64, at: TimestampMs) {
    let topics = draining(&draft.image, promotion);
    if drain_version(&topics) == Some(version) {
        topics.iter().for_each(|topic| stop(draft, topic, Some(promotion), at));
    }
}

fn stop(draft: &mut Draft, topic: &MirrorTopicImage, promotion: Option<u64>, stopped_ms: TimestampMs) {
    let phase = MirrorPhase::Stopped as i32;
    draft.push(MirrorTopic {
        phase,
        promotion,
        stopped_ms,
        settings: Vec::new(),
        ..MirrorTopic::clone(&topic.record)
    });
    for partition in topic.partitions.values() {
        update(draft, partition, |draft, record| {
            (record.failure, record.shared_end) = (None, None);
            record.is_shared_part_whole = false;
            record.stop_epoch = raise_leader_epoch(draft, record.id());
        });
    }
}

fn recover(draft: &mut Draft, topic: &MirrorTopicImage, truncate: bool) {
    for partition in topic.partitions.values() {
        let Some(failure) = partition.to_failure() else { continue };
        update(draft, partition, |draft, record| {
            record.failure = None;
            if let Some(offset) = failure.truncate_to.filter(|_| truncate) {
                match failure.cause {
                    FailureCause::Diverged => diverge(draft, record, offset),
                    _ => align(draft, record, offset),
                }
            }
        });
    }
}
