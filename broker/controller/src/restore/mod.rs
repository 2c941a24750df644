//! Decides what a cluster keeps in its bucket besides records, and what a restore makes of it.

mod groups;
mod plan;
mod retention;

pub use groups::{group_of, restored_group_value};
pub use plan::{Steps, Uploads};
pub use retention::{KeptRetention, default_retention};

use ottla_metadata::record::{Kind, Partition, RestoreStage, TierStage, directory_bytes};
use ottla_metadata::recovery::Generation;
use ottla_metadata::{ConfigResourceKind, Image, MetadataRecord, PartitionImage, TopicImage};
use ottla_types::settings::{self, CLEANUP_PAUSED};
use ottla_types::{DirectoryId, LeaderEpoch, OFFSETS_TOPIC, SHARE_STATE_TOPIC};

/// The coordinators' topics that are backed up. Open transactions cannot be continued, so their state is not.
pub const COORDINATOR_TOPICS: [&str; 2] = [SHARE_STATE_TOPIC, OFFSETS_TOPIC];

/// The part of the metadata that a restore needs. It has no secret, and does not change with elections or moves.
#[must_use]
pub fn backup_of(image: &Image) -> Image {
    let mut backup = Image::default();
    for mut record in image.to_records() {
        let is_kept = match &mut record.kind {
            Some(Kind::Partitions(topic)) => {
                topic.partitions.iter_mut().for_each(keep_layout);
                true
            }
            Some(Kind::Config(config)) if config.resource_type == ConfigResourceKind::Topic.id() => {
                !config.key.ends_with(".throttled.replicas")
            }
            Some(Kind::TopicTier(tier)) => {
                tier.cuts.clear();
                true
            }
            Some(Kind::Topic(_) | Kind::ProducerIds(_)) => true,
            _ => is_copied_as_is(&record),
        };
        if is_kept {
            backup.replay(&record).expect("the records of an image apply to an empty one");
        }
    }
    backup.set_offset(Generation::of_offset(image.offset()).first_offset());
    backup
}

/// Leaves only the number of replicas, and the generation of the leader epoch.
fn keep_layout(partition: &mut Partition) {
    let replicas = partition.replicas.len() - partition.removing.len();
    *partition = Partition {
        partition: partition.partition,
        replicas: (0..replicas as i32).collect(),
        directories: directory_bytes(&vec![DirectoryId::ZERO; replicas]),
        leader: -1,
        leader_epoch: Generation::of_leader_epoch(LeaderEpoch(partition.leader_epoch)).first_leader_epoch().0,
        ..Partition::default()
    };
}

/// Sentences about the parts of `image` that [`backup_of`] leaves out.
#[must_use]
pub fn omissions(image: &Image) -> Vec<String> {
    let mut omissions = Vec::new();
    if let users @ 1.. = image.scram_users().len() {
        omissions.push(format!(
            "The bucket has no passwords. Create the SCRAM users again; the source had {users}."
        ));
    }
    if let keys @ 1.. = image.access_keys().len() {
        omissions.push(format!("The bucket has no access keys. Create them again; the source had {keys}."));
    }
    for name in image.mirrors().keys() {
        omissions.push(format!("Mirror {name} is not restored. Its topics become ordinary topics."));
    }
    omissions
}

/// True for the records that mean the same in any cluster.
#[must_use]
pub fn is_copied_as_is(record: &MetadataRecord) -> bool {
    match &record.kind {
        Some(Kind::AccessControlEntry(_) | Kind::ClientQuota(_)) => true,
        Some(Kind::TopicTier(tier)) => matches!(tier.stage(), TierStage::Retired | TierStage::Deleted),
        Some(Kind::Config(config)) => match ConfigResourceKind::from_id(config.resource_type) {
            Some(ConfigResourceKind::Group | ConfigResourceKind::ClientMetrics) => true,
            Some(ConfigResourceKind::Broker) => {
                let is_public =
                    settings::broker::lookup(&config.key).is_some_and(|setting| !setting.is_sensitive());
                config.resource_name.is_empty() && is_public && config.key != CLEANUP_PAUSED
            }
            Some(ConfigResourceKind::Topic) | None => false,
        },
        _ => false,
    }
}

/// Fails unless the cluster can be restored from `root`, or has begun that.
pub fn check_target(image: &Image, root: &str) -> Result<(), String> {
    match image.restore_stage() {
        RestoreStage::Never if image.is_unused() => Ok(()),
        RestoreStage::Running if image.bucket_root() == root => Ok(()),
        RestoreStage::Never => Err("Only a new cluster can be restored, and this one has had topics or producers. Start \
                                    empty brokers with ottla.tier.restore.pending=true, which keeps clients waiting."
            .to_owned()),
        RestoreStage::Running | RestoreStage::Finished => Err(format!("This cluster is restored from {}.", image.bucket_root())),
    }
}

/// True if the leader may lack records that are in the bucket. It must not reuse their offsets, so it serves nothing
/// until it has reported [`crate::TierCommand::Resumed`].
#[must_use]
pub fn must_resume(image: &Image, topic: &TopicImage, partition: &PartitionImage) -> bool {
    ottla_types::fail_point!("tier-leads-without-resuming", return false);
    let is_restored_coordinator =
        || image.restore_stage() == RestoreStage::Running && COORDINATOR_TOPICS.contains(&&*topic.name);
    partition.recovering && (image.tier_id(topic.id).is_some() || is_restored_coordinator())
}
