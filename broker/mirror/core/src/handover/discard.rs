//! Decides whether a failback or a recovery may discard records that exist only in this cluster.

use crate::SharedHistory;
use ottla_metadata::Image;
use ottla_records::crc32c_parts;
use ottla_types::mirror::{HandoverReport, StopReason, TopicOrigin};
use ottla_types::{Offset, TopicPartition};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permission {
    /// The records are those of a drill, or a failover has given them up.
    Granted,
    NeedsConsent,
    /// The source's topic is in a drill, so this one is in use.
    Denied,
}

/// The end of one partition's log, which may be empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Discard {
    pub at: TopicPartition,
    pub start: Offset,
    /// `None` if the leader has not responded.
    pub end: Option<Offset>,
    /// This many offsets at the start are markers of the mirror itself.
    pub markers: Offset,
    /// Compaction may have replaced earlier records by these, so the partition is copied anew.
    pub is_copied_anew: bool,
    /// The first offset of the transactions that the source has aborted at its stop. They may be committed here.
    pub aborted_from: Option<Offset>,
    pub permission: Permission,
}

/// `theirs` is the origin of the source's topic. A stop of unknown reason may be the drill or the failover of 0.4.0.
#[must_use]
pub fn permission_to_discard(
    image: &Image,
    shared: &SharedHistory,
    theirs: Option<&TopicOrigin>,
) -> Permission {
    if let Some(ours) = image.mirror_topic(shared.topic_id).filter(|_| shared.undoes_stop(image)) {
        let may_be_drill =
            ours.record.stop_reason().is_none_or(StopReason::is_drill) && !ours.record.is_reversed;
        return if may_be_drill { Permission::Granted } else { Permission::NeedsConsent };
    }
    match theirs.and_then(|origin| origin.stop_reason) {
        None | Some(StopReason::Failover) => Permission::Granted,
        Some(StopReason::Promotion | StopReason::PresumedDrill | StopReason::Kept) => {
            Permission::NeedsConsent
        }
        Some(StopReason::Drill) => Permission::Denied,
    }
}

/// Returns a warning for each range, and a blocker unless the request covers them all.
#[must_use]
pub fn check_discards(
    cluster_id: &str,
    discards: &[Discard],
    truncates: bool,
    consent: Option<&str>,
) -> HandoverReport {
    let lost: Vec<_> =
        discards.iter().filter(|discard| discard.end.is_none_or(|end| end > discard.start)).collect();
    let mut report = HandoverReport::default();
    if truncates {
        report.warnings = lost.iter().map(|discard| format!("discarding {discard}")).collect();
    }
    let blocker = match discards.iter().find(|discard| discard.permission == Permission::Denied) {
        Some(denied) => Some(format!(
            "The source's topic {} is in a drill, so this cluster is in use. End the drill there, or first declare a \
             failover there with `ottla mirror stop --failover`.",
            denied.at.topic
        )),
        None if truncates => lacks_consent(cluster_id, &lost, consent),
        // A leader that has not responded fails its partition later, if that has such records.
        None => {
            let known = lines(lost.iter().filter(|discard| discard.end.is_some()));
            (!known.is_empty()).then(|| format!("Only this cluster has these records:{known}\nSave them if you need them, then add --truncate."))
        }
    };
    report.blockers.extend(blocker);
    report
}

fn lacks_consent(cluster_id: &str, lost: &[&Discard], consent: Option<&str>) -> Option<String> {
    let guarded = || {
        lost.iter().filter(|discard| {
            discard.permission != Permission::Granted
                && discard.end.is_none_or(|end| end > discard.start + discard.markers)
        })
    };
    guarded().next()?;
    if let Some(unknown) = guarded().find(|discard| discard.end.is_none()) {
        return Some(format!("The leader of {} has not said what it would discard; try again.", unknown.at));
    }
    let ranges = lines(guarded());
    let token = format!("{:08x}", crc32c_parts(&[cluster_id.as_bytes(), ranges.as_bytes()]));
    let advice = match consent {
        Some(given) if given == token => return None,
        Some(_) => "The consent is for other records. Stop the producers, save the records if you need them",
        None => "Save them if you need them",
    };
    Some(format!(
        "Cluster {cluster_id} would discard acknowledged records that the source may lack:{ranges}\n{advice}, then add --discard {token}"
    ))
}

fn lines<'a>(discards: impl Iterator<Item = &'a &'a Discard>) -> String {
    discards.map(|discard| format!("\n  {discard}")).collect()
}

impl std::fmt::Display for Discard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.end {
            Some(end) => write!(f, "offsets {} to {} of {}", self.start, end - 1, self.at)?,
            None => write!(f, "any offsets from {} of {}", self.start, self.at)?,
        }
        if let Some(first) = self.aborted_from {
            write!(f, ", and the transactions from offset {first} that the other cluster has aborted")?;
        }
        if self.is_copied_anew {
            f.write_str(", and, if compaction may have reached them, all earlier ones until this compacted partition is copied again")?;
        }
        Ok(())
    }
}
