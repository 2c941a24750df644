//! Chooses the recovery to propose, and describes what it may lose.
//!
//! The id of a plan covers everything that it was derived from, so an acceptance applies to no other plan.

use crate::cluster::{RecoveryAction, RecoveryPlan, VolumeReport};
use crate::objects::stable_hash;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeSet;

fn id(inputs: &Value) -> String {
    format!("plan-{}", stable_hash(inputs.to_string().as_bytes()))
}

/// Proposes a new quorum from the volume with the newest metadata, or explains why there can be none.
pub(super) fn new_quorum(
    incident: &str,
    backup: Option<&str>,
    volumes: &[VolumeReport],
) -> Result<RecoveryPlan, String> {
    let usable = || volumes.iter().filter(|volume| volume.source.is_some());
    let clusters: BTreeSet<&str> = usable().filter_map(|volume| volume.cluster_id.as_deref()).collect();
    if clusters.len() > 1 {
        return Err(format!(
            "the volumes belong to different clusters ({}): see status.recovery.volumes, and bind the claims to \
             the volumes of one cluster",
            Vec::from_iter(clusters).join(", ")
        ));
    }
    let unreadable = volumes.iter().find_map(|volume| {
        Some(format!(
            "the volume of broker {} cannot be inspected: {}",
            volume.broker,
            volume.error.as_ref()?
        ))
    });
    let best = usable().max_by_key(|one| {
        (one.generation, one.metadata_epoch, one.metadata_offset, one.logs, Reverse(one.broker))
    });
    let Some(best) = best else {
        return Err(unreadable.unwrap_or_else(|| {
            "no volume holds metadata or records: restore the volumes, set spec.recovery.metadataBackup, or \
             create a new Cluster"
                .to_owned()
        }));
    };
    let sentences: Vec<String> = [effect(best), loss(best)].into_iter().chain(unreadable).collect();
    Ok(RecoveryPlan {
        id: id(&json!([incident, backup, volumes])),
        action: RecoveryAction::NewQuorum,
        broker: best.broker,
        summary: sentences.join("; "),
    })
}

fn effect(best: &VolumeReport) -> String {
    let metadata = match best.source.as_deref() {
        Some("backup") => "the metadata of the backup".to_owned(),
        Some("partition-logs") => "metadata rebuilt from them, without settings, users or ACLs".to_owned(),
        _ => format!("its metadata up to offset {}", best.metadata_offset),
    };
    format!("broker {} starts a new quorum with {} partition logs and {metadata}", best.broker, best.logs)
}

fn loss(best: &VolumeReport) -> String {
    let general = "later metadata changes, and records that are on no remaining volume, are lost";
    if best.partitions_at_risk.is_empty() {
        return general.to_owned();
    }
    format!(
        "{general}; that broker has no copy of {} partitions and was out of sync for {}, among them {}",
        best.partitions_without_copy,
        best.partitions_out_of_sync,
        best.partitions_at_risk.join(", ")
    )
}

pub(super) fn rejoin(incident: &str, broker: i32) -> RecoveryPlan {
    RecoveryPlan {
        id: id(&json!([incident, broker])),
        action: RecoveryAction::Rejoin,
        broker,
        summary: format!(
            "broker {broker} sets its metadata log aside and copies that of the quorum; metadata changes that \
             only it has are lost; if its logs have another history, it keeps them as stray logs and copies its \
             replicated partitions again, which needs space for both"
        ),
    }
}
