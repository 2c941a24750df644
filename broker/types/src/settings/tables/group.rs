//! Settings that an individual group can override.

use super::{ANY, at_least, between, row};
use crate::settings::Importance::Medium;
use crate::settings::UpdateMode::ClusterWide;
use crate::settings::{Kind, Setting, Valid};

const SHARE: &str = "Configures share groups.";
const STREAMS: &str = "Configures streams groups.";

pub const ROWS: &[Setting] = &[
    row("consumer.assignment.interval.ms", Kind::Int, "1000", at_least(0), Medium, ClusterWide)
        .applied("Minimum interval between assignment computations for a consumer group."),
    row("consumer.heartbeat.interval.ms", Kind::Int, "5000", at_least(1), Medium, ClusterWide)
        .applied("Heartbeat interval that the coordinator sets for consumer group members."),
    row("consumer.session.timeout.ms", Kind::Int, "45000", at_least(1), Medium, ClusterWide)
        .applied("Time without a heartbeat after which a consumer group member is removed."),
    row("share.assignment.interval.ms", Kind::Int, "1000", at_least(0), Medium, ClusterWide)
        .not_implemented(SHARE),
    row("share.auto.offset.reset", Kind::String, "latest", ANY, Medium, ClusterWide).not_implemented(SHARE),
    row("share.delivery.count.limit", Kind::Int, "5", at_least(2), Medium, ClusterWide)
        .not_implemented(SHARE),
    row("share.heartbeat.interval.ms", Kind::Int, "5000", at_least(1), Medium, ClusterWide)
        .not_implemented(SHARE),
    row(
        "share.isolation.level",
        Kind::String,
        "read_uncommitted",
        Valid::OneOf(&["read_committed", "read_uncommitted"]),
        Medium,
        ClusterWide,
    )
    .not_implemented(SHARE),
    row("share.partition.max.record.locks", Kind::Int, "2000", between(100, 10000), Medium, ClusterWide)
        .not_implemented(SHARE),
    row("share.record.lock.duration.ms", Kind::Int, "30000", between(1000, 3600000), Medium, ClusterWide)
        .not_implemented(SHARE),
    row("share.renew.acknowledge.enable", Kind::Boolean, "true", ANY, Medium, ClusterWide)
        .not_implemented(SHARE),
    row("share.session.timeout.ms", Kind::Int, "45000", at_least(1), Medium, ClusterWide)
        .not_implemented(SHARE),
    row("streams.assignment.interval.ms", Kind::Int, "1000", at_least(0), Medium, ClusterWide)
        .not_implemented(STREAMS),
    row("streams.heartbeat.interval.ms", Kind::Int, "5000", at_least(1), Medium, ClusterWide)
        .not_implemented(STREAMS),
    row("streams.initial.rebalance.delay.ms", Kind::Int, "3000", at_least(0), Medium, ClusterWide)
        .not_implemented(STREAMS),
    row("streams.num.standby.replicas", Kind::Int, "0", at_least(0), Medium, ClusterWide)
        .not_implemented(STREAMS),
    row("streams.session.timeout.ms", Kind::Int, "45000", at_least(1), Medium, ClusterWide)
        .not_implemented(STREAMS),
];
