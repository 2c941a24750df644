//! A sample of each controller message about mirrors.

use super::{PARTITION, Sample, TOPIC_ID, sample};
use ottla_controller::{MirrorCommand, PartitionEvent, PartitionReport, Reply, Request, SyncedTopic};
use ottla_metadata::record::EpochOffset;
use ottla_mirror_core::{HandoverChange, SharedHistory, Transition};
use ottla_types::LeaderEpoch;
use ottla_types::mirror::{
    AbortedTransaction, Failure, FailureCause, Handover, Intent, Properties, Step, StopPoint, StopReason,
};

pub(super) fn samples() -> Vec<Sample> {
    let (failure, config) = (
        Failure::new(FailureCause::Diverged, "why").truncating_to(3),
        Properties([("k".into(), "v".into())].into()),
    );
    let ends = vec![StopPoint { offset: 5, source_epoch: 1 }];
    let topic = SyncedTopic {
        name: "t".into(),
        source_topic_id: TOPIC_ID,
        partitions: 1,
        replication_factor: 3,
        settings: config.0.clone(),
        tombstone_retention_ms: Some(9),
        shared: Some(SharedHistory {
            topic_id: TOPIC_ID,
            stopped_ms: 4,
            generation: 2,
            ends,
            starts: Vec::new(),
            until_ms: 7,
            may_truncate: true,
            consented_ends: Vec::new(),
        }),
        inherited: [].into(),
        same_defaults: Vec::new(),
    };
    let report = PartitionReport {
        id: PARTITION,
        leader_epoch: LeaderEpoch(2),
        version: 6,
        event: PartitionEvent::Truncated(3),
    };
    let commands = [
        MirrorCommand::Store { config, source_cluster_id: "s".into(), is_update: true },
        MirrorCommand::Start { patterns: vec![".*".into()], readmitted: vec!["t".into()] },
        MirrorCommand::SetPaused(true),
        MirrorCommand::Sync { source_cluster_id: "s".into(), topics: vec![topic] },
        MirrorCommand::Transition { topics: vec![TOPIC_ID], transition: Transition::Pause },
        MirrorCommand::EndDrain { promotion: 8, version: 6 },
        MirrorCommand::Report(vec![report]),
        MirrorCommand::Acls(Default::default()),
    ];
    let transitions = [
        Transition::Resume,
        Transition::Recover { truncate: true },
        Transition::Promote { quiet_period_ms: 5 },
        Transition::CancelPromotion,
        Transition::Stop,
        Transition::Fail(failure.clone()),
    ];
    let events = [
        PartitionEvent::Checkpoint {
            source_epochs: vec![EpochOffset { epoch: 1, offset: 2 }],
            complete_ms: 7,
        },
        PartitionEvent::Failed(failure),
        PartitionEvent::Compared { shared: 3, end: 5, is_uncompacted: false },
        PartitionEvent::Stopped {
            offset: 5,
            aborted: vec![AbortedTransaction { producer_id: 8, first_offset: 2 }],
        },
    ];
    let change = HandoverChange {
        handover: Handover { id: 7, topics: ["t".into()].into(), ..Handover::default() },
        replaces: vec![(6, Step::Done)],
        topics: vec![TOPIC_ID],
        transition: Some(Transition::ResumeCompaction),
        stop_reasons: vec![(TOPIC_ID, StopReason::Drill)],
    };
    vec![
        sample("mirror.handover", MirrorCommand::HandOver(Box::new(change))),
        sample("mirror.handover_names", (Intent::ALL, Step::ALL, StopReason::ALL)),
        sample("mirror.doubts", [PartitionEvent::Doubted(3), PartitionEvent::KeysCompared(5)]),
        sample("request.mirror", Request::Mirror { name: "m".into(), at: 7, command: MirrorCommand::Delete }),
        sample("reply.mirror", Reply::Mirror(Ok(vec!["why".into()]))),
        sample("mirror.commands", commands),
        sample("mirror.transitions", transitions),
        sample("mirror.reversed", Transition::Reversed),
        sample("mirror.events", events),
        sample("mirror.causes", [1, 2, 3, 4, 5, 6, 7, 8].map(FailureCause::from_code)),
    ]
}
