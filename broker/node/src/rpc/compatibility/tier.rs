//! The messages of tiered storage.

use super::{BROKER, PARTITION, Sample, TOPIC_ID, error, sample};
use ottla_controller::{
    ComparedTopic, CreateTopic, Reply, Request, RestoredTier, TierCommand, TopicToRestore,
};
use ottla_types::{LeaderEpoch, PartitionEpoch, ProducerId};

pub(super) fn samples() -> Vec<Sample> {
    let leader_epoch = LeaderEpoch(5);
    let tier = Some(RestoredTier { id: 7, end_offsets: vec![8], details: Vec::new() });
    let topics = vec![TopicToRestore { id: TOPIC_ID, layout: CreateTopic::with_defaults("t"), tier }];
    let commands = vec![
        TierCommand::Claim { number: 2, is_forced: false },
        TierCommand::ConfirmClaim { token: 3 },
        TierCommand::Purged { topic_id: TOPIC_ID, tier_id: 7 },
        TierCommand::Resumed { id: PARTITION, leader_epoch },
        TierCommand::BeginRestore {
            root: "r".into(),
            next_producer_id: ProducerId(6),
            coordinator_objects: None,
        },
        TierCommand::RestoreRecords(vec![1]),
        TierCommand::RestoreTopics { topics, leader_epoch },
        TierCommand::FinishRestore,
    ];
    let forced = Request::Tier(TierCommand::Claim { number: 2, is_forced: true });
    let checkpoint = Request::Tier(TierCommand::Checkpoint { token: 3, checkpoint: 4 });
    let compared =
        vec![ComparedTopic { topic_id: TOPIC_ID, tier_id: 7, partition_epochs: vec![PartitionEpoch(9)] }];
    let turn_offs = vec![
        Request::IncrementalAlterConfigs {
            resources: Vec::new(),
            validate_only: true,
            compared: compared.clone(),
        },
        Request::AlterConfigs { resources: Vec::new(), validate_only: true, compared },
    ];
    let backups = [
        TierCommand::BeginMoment { token: 3, number: 4 },
        TierCommand::PublishMoment { token: 3, number: 4, time: 5, is_final: true },
        TierCommand::ReportAccess { broker: BROKER, has_access: false },
        TierCommand::DateDeletions { now: 5 },
        TierCommand::Erase { topic_id: TOPIC_ID },
        TierCommand::Undelete { topic_id: TOPIC_ID, name: "t".into(), retention_ms: Some(6) },
    ];
    vec![
        sample("request.tier.backup", backups.map(Request::Tier)),
        sample("request.tier.compared", turn_offs),
        sample(
            "request.tier.owner",
            vec![forced, checkpoint, Request::Tier(TierCommand::Inherit { owner: 1 })],
        ),
        sample("request.tier", Vec::from_iter(commands.into_iter().map(Request::Tier))),
        sample("reply.tier", vec![Reply::Tier(Ok(())), Reply::Tier(Err(error()))]),
    ]
}
