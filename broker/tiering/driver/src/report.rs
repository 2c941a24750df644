//! Describes tiered storage to the health check, the CLI and Prometheus, from the supervisor's latest visits.

use super::Tier;
use super::access::Rights;
use ottla_node::metrics::Exposition;
use ottla_replication::replicas::Partition;
use ottla_types::tier::{TierReport, TieredPartition};
use std::collections::BTreeMap;

const MAX_NAMED: usize = 10;

impl Tier {
    /// The causes name objects and offsets, so they are left out for a topic that is not visible.
    pub fn report(&self, is_visible: impl Fn(&str) -> bool) -> TierReport {
        let mut report = self.whole_report(|replica, cause| match is_visible(&replica.topic) {
            true => (replica.to_string(), cause),
            false => ("a hidden partition".to_owned(), "see the broker's log".to_owned()),
        });
        report.backup = self.backup_report(&is_visible);
        report.more_blocked = report.blocked.len().saturating_sub(MAX_NAMED);
        report.blocked.truncate(MAX_NAMED);
        report.more_damaged = report.damaged.len().saturating_sub(MAX_NAMED);
        report.damaged.truncate(MAX_NAMED);
        report
    }

    fn whole_report(&self, name: impl Fn(&Partition, String) -> (String, String)) -> TierReport {
        let now_ms = self.broker.clock.now_ms();
        let rights = self.rights();
        let failure = self.access.lock().failure.clone();
        // A bucket that has never worked is reported at once.
        let bucket_error = failure.lasting(if rights == Rights::Unknown { u64::MAX } else { now_ms });
        let backup_error =
            self.backup_failure.lock().lasting(now_ms).map(|error| format!("backups: {error}"));
        let purge_error =
            self.purge_failure.lock().lasting(now_ms).map(|error| format!("deleted topics: {error}"));
        let is_read_only = matches!(rights, Rights::ReadOnly(_));
        let awaits_restore = self.broker.metadata.image().awaits_restore(&self.broker.config.static_settings);
        let mut report = TierReport {
            bucket_error: bucket_error.map(ToString::to_string),
            read_only_reason: if let Rights::ReadOnly(reason) = rights {
                Some(reason.to_owned())
            } else {
                None
            },
            upkeep_error: backup_error.or(purge_error).filter(|_| !is_read_only || awaits_restore),
            seconds_until_full: *self.seconds_until_full.lock(),
            awaits_restore,
            ..TierReport::default()
        };
        for log in self.all_logs() {
            let status = log.status.lock();
            let damage = status.describe_damage();
            let cause = status
                .failure
                .lasting(now_ms)
                .or_else(|| status.confirmation.failure.lasting(now_ms).filter(|_| damage.is_none()))
                .map(ToString::to_string)
                .or_else(|| status.late_transaction.clone());
            let refusal = status.refused.as_ref().and_then(|(_, failure)| failure.lasting(now_ms));
            if report.unreadable.is_none() && report.bucket_error.is_none() {
                report.unreadable = refusal.map(|cause| name(&log.replica, cause.to_string()));
            }
            drop(status);
            report.damaged.extend(damage.map(|damage| name(&log.replica, damage)));
            report.blocked.extend(cause.map(|cause| name(&log.replica, cause)));
        }
        report
    }

    pub fn write_metrics(&self, out: &mut Exposition) {
        self.bucket.write_metrics(out);
        self.cache.write_metrics(out);
        let report = self.whole_report(|_, _| Default::default());
        let now = self.broker.clock.wall_ms();
        let oldest = self.all_logs().iter().filter_map(|log| log.status.lock().backlog.waiting_since()).min();
        let gauges: [(&str, &str, Option<u64>); 10] = [
            (
                "ottla_backup_age_seconds",
                "Age of the moment to which a restore would return.",
                self.moment_age_ms().map(|age_ms| age_ms / 1_000),
            ),
            (
                "ottla_tier_history_unreadable",
                "1 while the bucket passes its check, but keeps refusing to return old records.",
                Some(report.unreadable.is_some().into()),
            ),
            (
                "ottla_tier_bucket_failing",
                "1 while the broker cannot use the bucket.",
                Some(report.bucket_error.is_some().into()),
            ),
            (
                "ottla_tier_read_only",
                "1 while the cluster does not own its folder in the bucket.",
                Some(report.read_only_reason.is_some().into()),
            ),
            (
                "ottla_tier_upkeep_failing",
                "1 while backups or the removal of deleted topics keep failing.",
                Some(report.upkeep_error.is_some().into()),
            ),
            (
                "ottla_tier_blocked_partitions",
                "Replicas whose work on the bucket keeps failing.",
                Some(report.blocked.len() as u64),
            ),
            (
                "ottla_tier_damaged_partitions",
                "Replicas that have found objects missing or damaged.",
                Some(report.damaged.len() as u64),
            ),
            (
                "ottla_tier_disk_full_seconds",
                "Time until a volume is full if nothing is uploaded.",
                report.seconds_until_full,
            ),
            (
                "ottla_tier_upload_lag_seconds",
                "Longest time that a record is known to have waited for its upload.",
                Some(oldest.map_or(0, |since| now.abs_diff(since) / 1_000)),
            ),
            (
                "ottla_tier_retired_folders",
                "Folders of deleted topics that are not known to be empty.",
                Some(self.broker.metadata.image().retired_tiers().len() as u64),
            ),
        ];
        for (name, help, value) in gauges {
            out.family(name, "gauge", help);
            if let Some(value) = value {
                out.sample(name, &[], value);
            }
        }
        let led = self.led_partitions();
        self.write_sizes(
            out,
            "ottla_tier_remote_bytes",
            "Size in the bucket of the partitions that the broker leads.",
            &led,
            |led| led.remote_bytes,
        );
        self.write_sizes(
            out,
            "ottla_tier_local_bytes",
            "Size on the disks of the tiered partitions that the broker leads.",
            &led,
            |led| Some(led.local_bytes),
        );
        self.write_sizes(
            out,
            "ottla_tier_pending_bytes",
            "Estimated size of the records that the broker has yet to upload.",
            &led,
            |led| led.pending_bytes,
        );
    }

    /// A topic with a partition of unknown size has no sample.
    fn write_sizes(
        &self,
        out: &mut Exposition,
        name: &str,
        help: &str,
        led: &[TieredPartition],
        size_of: fn(&TieredPartition) -> Option<u64>,
    ) {
        let mut by_topic: BTreeMap<&str, Option<u64>> = BTreeMap::new();
        for partition in led {
            let has_series = by_topic.len() < self.broker.config.metrics_topics_max
                || by_topic.contains_key(&*partition.topic);
            let sum = by_topic
                .entry(if has_series { &partition.topic } else { ottla_node::metrics::OTHER_TOPICS })
                .or_insert(Some(0));
            *sum = sum.zip(size_of(partition)).map(|(earlier, own)| earlier + own);
        }
        out.family(name, "gauge", help);
        for (topic, bytes) in by_topic {
            if let Some(bytes) = bytes {
                out.sample(name, &[("topic", topic)], bytes);
            }
        }
    }
}
