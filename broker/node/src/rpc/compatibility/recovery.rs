//! A sample of each message that serves restores and recoveries.

use super::{BROKER, DIRECTORY, Sample, TOPIC_ID, sample};
use crate::rpc::wire::Process;
use ottla_controller::{Adoption, LogReport, Reply, ReportedLog, Request};
use ottla_metadata::NodeId;
use ottla_metadata::recovery::LogSummary;
use ottla_types::{LeaderEpoch, ProducerId, TopicPartition, Uuid};

pub(super) fn samples() -> Vec<Sample> {
    let partition = TopicPartition::new("t", 4);
    let adoption = Adoption { refused: vec![partition.clone()], may_miss_logs: true };
    let log = ReportedLog {
        tier_id: None,
        is_whole: false,
        partition,
        topic_id: Some(TOPIC_ID),
        directory: DIRECTORY,
        latest_epoch: LeaderEpoch(5),
        is_intact: true,
        is_repaired: false,
    };
    let report = LogReport {
        broker: BROKER,
        follows_recovery: true,
        next_producer_id: ProducerId(6),
        logs: vec![log],
    };
    let log = Some(LogSummary { node: NodeId(7), committed: 8, is_sole_voter: true });
    vec![
        sample("request.report_logs", Request::ReportLogs(report)),
        sample("reply.report_logs", Reply::ReportLogs(Ok(adoption))),
        sample(
            "handshake.process",
            Process {
                id: Uuid::from_u128(1),
                address: Some("one:9092".into()),
                log,
                piece_bytes: 9,
                ..Process::default()
            },
        ),
    ]
}
