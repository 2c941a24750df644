//! The quorum's initial state: the contents of the metadata log, or the first snapshot of a new cluster.

use crate::process::clock::Clock;
use ottla_metadata::quorum::{Recovered, StoredEntry, StoredSnapshot};
use ottla_metadata::record::{Cluster, FeatureLevel};
use ottla_metadata::{Image, NodeId, feature};
use ottla_storage::{MetadataLog, MetadataLogError, RecoveredMetadata as Stored};

/// Converts the stored state for the quorum. If there is none and this broker `founds` the cluster, persists
/// and returns a first snapshot with `me` as the only voter. A joining broker starts empty.
pub fn recovered(
    stored: Stored,
    me: NodeId,
    cluster_id: &str,
    log: &mut MetadataLog,
    founds: bool,
    clock: Clock,
) -> Result<Recovered, MetadataLogError> {
    let recovered = for_quorum(stored);
    if !recovered.is_empty() || !founds {
        return Ok(recovered);
    }
    let founding = Recovered::founding(me, first_image(cluster_id).to_snapshot());
    if let Some(snapshot) = &founding.snapshot {
        log.save_snapshot(snapshot.index, snapshot.term, &snapshot.bytes, clock.wall_ms())?;
    }
    if let Some(state) = &founding.hard_state {
        log.save_hard_state(state, true)?;
    }
    Ok(founding)
}

pub fn for_quorum(stored: Stored) -> Recovered {
    let entry = |(index, term, bytes)| StoredEntry { index, term, bytes };
    Recovered {
        hard_state: stored.hard_state,
        snapshot: stored.snapshot.map(|(index, term, bytes)| StoredSnapshot { index, term, bytes }),
        entries: stored.entries.into_iter().map(entry).collect(),
    }
}

/// The metadata of a new cluster, before any broker has registered.
pub fn first_image(cluster_id: &str) -> Image {
    let mut image = Image::default();
    let cluster = Cluster { cluster_id: cluster_id.to_owned(), backs_up: true }.into();
    let levels = feature::supported()
        .into_iter()
        .map(|range| FeatureLevel { name: range.name, level: range.max }.into());
    for record in std::iter::once(cluster).chain(levels) {
        if let Err(error) = image.replay(&record) {
            unreachable!("the first records fit an empty image: {error}");
        }
    }
    image
}
