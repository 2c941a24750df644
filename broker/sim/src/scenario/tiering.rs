//! Adds a failing bucket, with tiered storage or a backup, to the scenario of another profile.

use super::{Fault, Operation, Profile, RetentionLimits, Scenario};
use crate::bucket::BucketFault::{Corruption, Errors, LostResponses, Outage, Slowness};
use rand::{random_bool, random_range};

/// The files of the simulated disk date from 1970, and the local retention counts from that time too.
const CENTURY_MS: i64 = 100 * 365 * 86_400_000;

#[derive(Debug, Clone, Copy)]
pub struct Tiering {
    /// Without a value, each topic keeps its whole retention on the disks.
    pub local_retention_ms: Option<u64>,
    /// The value of `remote.log.manager.task.interval.ms`.
    pub round_ms: u64,
    pub upload_interval_ms: u64,
    /// The administrator enables tiering for the main topic after this time, instead of at its creation.
    pub main_topic_from_ms: Option<u64>,
}

impl Scenario {
    pub(super) fn tiered() -> Self {
        let has_blackouts = random_bool(0.25);
        let mut scenario = if has_blackouts { Self::with_blackouts() } else { Self::with_maintenance() };
        scenario.profile = Profile::Tiers;
        scenario.tiering = Some(Tiering {
            local_retention_ms: Some(random_range(500..3_000)),
            round_ms: random_range(100..500),
            upload_interval_ms: random_range(100..1_000),
            main_topic_from_ms: (!has_blackouts && random_bool(0.25)).then(|| random_range(3_000..15_000)),
        });
        scenario
    }

    /// No limit of retention is reached, so only DeleteRecords and the end of tiering remove records.
    pub(super) fn with_tiering_off() -> Self {
        let mut scenario = Self::without_jobs(Profile::TieringOff);
        scenario.partitions = 1 + i32::from(scenario.has_transactions);
        scenario.retention = Some(RetentionLimits::new(CENTURY_MS, 1 << 30));
        scenario.faults.push(Fault::Bucket(LostResponses));
        scenario.tiering = Some(Tiering {
            local_retention_ms: None,
            round_ms: random_range(100..300),
            upload_interval_ms: random_range(100..300),
            main_topic_from_ms: None,
        });
        scenario
    }

    /// Only compaction and DeleteRecords remove records, so the history knows what each moment had.
    pub(super) fn with_backup() -> Self {
        let mut scenario = Self::without_jobs(Profile::Backup);
        (scenario.has_transactions, scenario.has_compaction, scenario.is_flushed) = (true, true, true);
        scenario.partitions = 2;
        scenario.retention = Some(RetentionLimits::new(CENTURY_MS, 1 << 30));
        let faults = [Errors, Slowness, LostResponses, Corruption, Outage].map(Fault::Bucket);
        scenario.faults.extend(faults.into_iter().filter(|_| random_bool(0.4)));
        scenario
    }

    /// A partition must have a leader soon after a blackout, and that leader needs the bucket. Only uploads fail.
    fn with_blackouts() -> Self {
        let mut scenario = Self::without_jobs(Profile::Blackout);
        scenario.partitions = 2;
        scenario.faults.push(Fault::Bucket(Corruption));
        scenario
    }

    fn with_maintenance() -> Self {
        let mut scenario = Self::without_jobs(Profile::Tiers);
        scenario.partitions = 2;
        scenario.has_transactions |= random_bool(0.3);
        scenario.is_flushed = random_bool(0.4);
        scenario.retention =
            Some(RetentionLimits::new(random_range(4_000..12_000), random_range(3_000..15_000)));
        scenario.faults.extend([Errors, Slowness, LostResponses, Corruption, Outage].map(Fault::Bucket));
        scenario.faults.extend([Fault::DamageObjects; 3]);
        if random_bool(0.3) {
            scenario.shape.log_dirs = 2;
            scenario.operations.push(Operation::MoveReplicas);
            scenario.faults.extend([Fault::FailingDirectory, Fault::CrashDuringMaintenance]);
        }
        scenario
    }
}
