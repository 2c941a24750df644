//! Pins the records of metadata versions 3 to 10 and the snapshot, and requires a fixture for every kind of record.
//!
//! The fixtures never change. Up to level 3, they have the bytes of the released build 4633718.

use super::feature::METADATA_VERSION_MAX;
use super::record::*;
use super::{Image, ImageDelta, Membership, NodeId, decode, encode};
use bytes::Bytes;
use ottla_types::backup::{Cut, OpenTransaction};
use ottla_types::{TopicId, Uuid};
use prost::Message;
use std::collections::HashSet;
use std::mem::discriminant;

/// The records that each level introduced.
const LEVELS: [&[u8]; METADATA_VERSION_MAX as usize] = [
    include_bytes!("fixtures/format-1.bin"),
    include_bytes!("fixtures/level-2.bin"),
    include_bytes!("fixtures/level-3.bin"),
    include_bytes!("fixtures/level-4.bin"),
    include_bytes!("fixtures/level-5.bin"),
    include_bytes!("fixtures/level-6.bin"),
    // Level 7 changes the meaning of ACLs, and has no record of its own.
    &[],
    include_bytes!("fixtures/level-8.bin"),
    include_bytes!("fixtures/level-9.bin"),
    include_bytes!("fixtures/level-10.bin"),
];

fn level_3() -> Vec<MetadataRecord> {
    let acl = |operation| AccessControlEntry {
        resource_type: 2,
        resource_name: "t".into(),
        pattern_type: 4,
        principal: "User:a".into(),
        host: "*".into(),
        operation,
        permission_type: 3,
    };
    let credential = |mechanism| UserScramCredential {
        user: "a".into(),
        mechanism,
        salt: vec![5; 16],
        stored_key: vec![6; 32],
        server_key: vec![7; 32],
        iterations: 4096,
    };
    let entity = vec![
        QuotaEntityPart { entity_type: "user".into(), name: Some("a".into()) },
        QuotaEntityPart { entity_type: "client-id".into(), name: None },
    ];
    vec![
        acl(5).into(),
        acl(6).into(),
        RemoveAccessControlEntry { entry: acl(6) }.into(),
        credential(1).into(),
        credential(2).into(),
        RemoveUserScramCredential { user: "a".into(), mechanism: 2 }.into(),
        ClientQuota { entity, limits: vec![QuotaLimit { key: "request_percentage".into(), value: 0.1 }] }
            .into(),
    ]
}

#[test]
fn the_bytes_of_level_3_are_still_read_and_written() {
    assert_eq!(decode(Bytes::from_static(LEVELS[2])).unwrap(), level_3());
    assert_eq!(encode(&level_3()), LEVELS[2]);
}

#[test]
fn the_bytes_of_level_4_are_still_read_and_written() {
    let plans =
        [PlanState::Running, PlanState::Paused, PlanState::Completed, PlanState::Cancelled].map(|state| {
            MetadataRecord::from(MovePlan {
                plan_id: 7,
                name: "p".into(),
                reason: "why".into(),
                state: state as i32,
                max_moves: Some(2),
                bytes_per_second: Some(8),
                halvings: 1,
                done: 3,
                skipped: 5,
            })
        });
    let moves = [MoveStage::Pending, MoveStage::Moving, MoveStage::Done, MoveStage::Skipped].map(|stage| {
        MetadataRecord::from(MoveChange {
            plan_id: 7,
            topic_id: vec![9; 16].into(),
            partition: 4,
            stage: stage as i32,
            original: vec![1, 2],
            target: vec![3, 1],
        })
    });
    let records = [&plans[..], &moves, &[RemoveMovePlan { plan_id: 7 }.into()]].concat();
    assert_eq!(decode(Bytes::from_static(LEVELS[3])).unwrap(), records);
    assert_eq!(encode(&records), LEVELS[3]);
}

#[test]
fn the_bytes_of_level_5_are_still_read_and_written() {
    let topics = [MirrorPhase::Mirroring, MirrorPhase::Paused, MirrorPhase::Draining, MirrorPhase::Stopped]
        .map(|phase| {
            MetadataRecord::from(MirrorTopic {
                topic_id: vec![9; 16],
                mirror: "m".into(),
                source_cluster_id: "s".into(),
                source_topic_id: vec![8; 16],
                generation: 2,
                phase: phase as i32,
                promotion: Some(3),
                quiet_period_ms: 4,
                settings: vec!["k".into()],
                tombstone_retention_ms: Some(5),
                is_reversed: false,
                stopped_ms: 7,
                ..MirrorTopic::default()
            })
        });
    let at = |epoch| EpochOffset { epoch, offset: 20 };
    let partition = MirrorPartition {
        topic_id: vec![9; 16],
        partition: 1,
        version: 2,
        source_epochs: vec![at(-1)],
        complete_ms: 3,
        alignments: vec![at(4)],
        shared_end: Some(at(5)),
        may_truncate: true,
        diverged_offset: 6,
        era: 7,
        first_era: 4,
        kept_below: 0,
        failure: Some(MirrorFailure { cause: 1, message: "why".into(), truncate_to: Some(8) }),
        stop_epoch: 9,
        stop_offset: Some(10),
        aborted: [(11, 12)].into(),
        ..MirrorPartition::default()
    };
    let mirror = Mirror {
        name: "m".into(),
        config: [("k".into(), "v".into())].into(),
        source_cluster_id: "s".into(),
        started: vec![".*".into()],
        started_ms: 1,
        is_paused: true,
    };
    let item = MirrorItem {
        mirror: "m".into(),
        is_removed: true,
        acl: Some(Default::default()),
        retired_topic: Some("t".into()),
        revoked_acl: None,
        shared_acl: None,
    };
    let records =
        [topics, [partition.into(), mirror.into(), item.into(), RemoveMirror { name: "m".into() }.into()]]
            .concat();
    assert_eq!(decode(Bytes::from_static(LEVELS[4])).unwrap(), records);
    assert_eq!(encode(&records), LEVELS[4]);
}

#[test]
fn the_bytes_of_level_6_are_still_read_and_written() {
    let records =
        [IntendedReplicas { topic_id: vec![9; 16].into(), partition: 4, replicas: vec![3, 1] }.into()];
    assert_eq!(decode(Bytes::from_static(LEVELS[5])).unwrap(), records);
    assert_eq!(encode(&records), LEVELS[5]);
}

#[test]
fn the_bytes_of_level_8_are_still_read_and_written() {
    let handover = MirrorHandover {
        mirror: "m".into(),
        id: 7,
        intent: 1,
        step: 4,
        step_ms: 5,
        topics: vec!["t".into()],
        groups: vec!["g".into()],
        queues: vec!["q".into()],
        may_be_fenced: true,
        is_fenced: true,
        unknown_loss: [("k".into(), "v".into())].into(),
    };
    let topic = MirrorTopic {
        stop_reason_code: 3,
        is_compaction_held: true,
        inherited: [("k".into(), "v".into())].into(),
        same_defaults: vec!["k".into()],
        ..MirrorTopic::default()
    };
    let partition = MirrorPartition {
        doubted_below: 8,
        consented_end: Some(9),
        is_shared_part_whole: true,
        ..MirrorPartition::default()
    };
    let records = [handover.into(), topic.into(), partition.into()];
    assert_eq!(decode(Bytes::from_static(LEVELS[7])).unwrap(), records);
    assert_eq!(encode(&records), LEVELS[7]);
}

#[test]
fn the_bytes_of_level_9_are_still_read_and_written() {
    let tier = TopicTier {
        topic_id: vec![9; 16].into(),
        tier_id: 7,
        stage: TierStage::Retired as i32,
        restored_ends: vec![3, 4],
        ..TopicTier::default()
    };
    let restore = RestoreStage::Finished as i32;
    let claim = BucketClaim {
        root: "r".into(),
        number: 3,
        token: 5,
        generation: 4,
        is_confirmed: true,
        restore,
        ..BucketClaim::default()
    };
    let records = [tier.into(), claim.into()];
    assert_eq!(decode(Bytes::from_static(LEVELS[8])).unwrap(), records);
    assert_eq!(encode(&records), LEVELS[8]);
    let lineage = Some(super::record::Lineage { generation: 1, inherited: 2, own: vec![4] });
    let forced = BucketClaim { is_forced: true, checkpoint: 6, lineage, ..BucketClaim::default() };
    assert_eq!(forced.encode_to_vec(), [0x38, 1, 0x40, 6, 0x4a, 7, 0x08, 1, 0x10, 2, 0x1a, 1, 4]);
}

#[test]
fn the_bytes_of_level_10_are_still_read_and_written() {
    let open = vec![OpenTransaction { producer_id: 1, first_offset: 2, commits: true }];
    let settings = [("k".into(), "v".into())].into();
    let tier = TopicTier {
        kind: FolderKind::RestoredCopy as i32,
        backed_up_since: Some(0),
        folder_topic_id: vec![8; 16],
        restored_epoch: 3,
        cuts: vec![Cut { start_offset: 4, end_offset: 5, open }],
        deleted: Some(DeletedLayout {
            name: "t".into(),
            partitions: 1,
            replicas: 2,
            settings,
            leader_epoch: 3,
            time: 4,
        }),
        ..TopicTier::new(TopicId(Uuid::from_u128(9)), 7, TierStage::Deleted)
    };
    let claim = BucketClaim {
        moments: Some(Moments { begun: 2, published: 1, published_time: 3, is_final: true }),
        locked_out: vec![4],
        coordinator_objects: Some(CoordinatorObjects { names: vec!["o".into()] }),
        ..BucketClaim::default()
    };
    let key = AccessKey { user: "u".into(), secret: Some("s".into()) };
    let cluster = Cluster { cluster_id: "c".into(), backs_up: true };
    let records = [cluster.into(), tier.into(), claim.into(), key.into()];
    assert_eq!(decode(Bytes::from_static(LEVELS[9])).unwrap(), records);
    assert_eq!(encode(&records), LEVELS[9]);
}

#[test]
fn every_kind_of_record_is_in_the_fixture_of_a_level() {
    let stored = LEVELS
        .into_iter()
        .filter(|bytes| !bytes.is_empty())
        .flat_map(|bytes| decode(Bytes::from_static(bytes)).unwrap());
    let stored: HashSet<_> = stored.map(|record| discriminant(&record.kind.unwrap())).collect();
    for tag in 1..1000 {
        let mut empty_record = Vec::new();
        prost::encoding::bytes::encode(tag, &Bytes::new(), &mut empty_record);
        if let Some(kind) = MetadataRecord::decode(&empty_record[..]).unwrap().kind {
            assert!(stored.contains(&discriminant(&kind)), "{kind:?} needs a new level with a fixture");
        }
    }
}

/// A leader sends its snapshot to followers, which may run an older build.
#[test]
fn a_snapshot_of_level_3_is_still_read_and_written() {
    // These records leave a value in each field, including a deleted topic and the epoch of an ended permit.
    let [first, second, third] = [0, 1, 2].map(|level| decode(Bytes::from_static(LEVELS[level])).unwrap());
    let mut image = Image::default();
    for (offset, records) in (1..).zip([&first[..2], &first[3..4], &first[8..10], &second, &third]) {
        image.apply(records, offset, &mut ImageDelta::default()).unwrap();
    }
    image.set_membership(Membership { voters: [NodeId(1)].into(), learners: [NodeId(2)].into() });
    let stored = Bytes::from_static(include_bytes!("fixtures/snapshot-3.bin"));
    assert_eq!(Image::from_snapshot(stored.clone()).unwrap(), image);
    assert_eq!(image.to_snapshot(), stored);
}
