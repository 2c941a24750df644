//! Metrics of the cluster, of follower lag and of this broker's log directories.

use super::exposition::Exposition;
use ottla_metadata::diagnostics::{EventCounts, PartitionHealth};
use ottla_replication_core::Lag;
use ottla_types::tolerance::Tolerance;
use ottla_types::{BrokerId, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

/// The state that is sampled once per scrape.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct ClusterSample {
    /// Set only on the active controller, so that a sum over all brokers counts the cluster once.
    pub controller: Option<ControllerSample>,
    pub dirs: Vec<DirSample>,
    /// The changes committed while this broker was the active controller.
    pub events: EventCounts,
    /// The followers of the partitions that this broker leads.
    pub followers: BTreeMap<BrokerId, Lag>,
    /// The brokers that have a replica outside its ISR, in any partition of the cluster.
    pub out_of_sync: BTreeSet<BrokerId>,
    /// For each broker to which this leader copies new replicas, the sum of their log end offsets.
    pub copied_offsets: BTreeMap<BrokerId, Offset>,
    /// Those of these brokers whose copies wait for the throttle of their move plan.
    pub throttled_followers: BTreeSet<BrokerId>,
    /// The controller answers this broker's heartbeats, and has not fenced it.
    pub has_controller_session: bool,
}

/// Counts over the whole cluster.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct ControllerSample {
    /// Brokers that are neither fenced nor in controlled shutdown.
    pub active_brokers: usize,
    /// Whether each registered broker is fenced.
    pub is_fenced: BTreeMap<BrokerId, bool>,
    /// The brokers that hold a restart permit.
    pub restarting: BTreeSet<BrokerId>,
    /// The number of partitions that are not in sync, by state and topic.
    pub unhealthy: BTreeMap<(PartitionHealth, Arc<str>), usize>,
    /// Partitions that are not led by their preferred replica.
    pub not_preferred_leaders: usize,
    pub voters: usize,
    pub topics: usize,
    pub partitions: usize,
    /// Partitions without a leader.
    pub offline_partitions: usize,
    pub tolerance: Tolerance,
}

/// The state of one log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirSample {
    pub path: PathBuf,
    /// The disk failed, and its replicas are not served.
    pub is_offline: bool,
    /// Writes are rejected for lack of space.
    pub is_full: bool,
    /// Free space on the volume, or -1 if unknown.
    pub free_bytes: i64,
    /// Size of the volume, or -1 if unknown.
    pub total_bytes: i64,
}

pub fn write(sample: &ClusterSample, out: &mut Exposition) {
    out.family("ottla_active_controller", "gauge", "1 on the broker that is the active controller.");
    out.sample("ottla_active_controller", &[], u8::from(sample.controller.is_some()));
    out.family(
        "ottla_controller_session",
        "gauge",
        "1 while this broker is unfenced and reaches the controller.",
    );
    out.sample("ottla_controller_session", &[], u8::from(sample.has_controller_session));
    write_controller(sample.controller.as_ref().unwrap_or(&ControllerSample::default()), out);
    write_tolerance(sample.controller.as_ref().map(|controller| &controller.tolerance), out);
    write_events(sample.events, out);
    write_followers(sample, out);
    write_moves(sample, out);
    write_dirs(&sample.dirs, out);
}

fn write_controller(controller: &ControllerSample, out: &mut Exposition) {
    let fenced = controller.is_fenced.values().filter(|is_fenced| **is_fenced).count();
    for (name, help, value) in [
        ("ottla_active_brokers", "Unfenced brokers", controller.active_brokers),
        ("ottla_fenced_brokers", "Fenced brokers", fenced),
        ("ottla_metadata_voters", "Voters of the metadata quorum", controller.voters),
        ("ottla_topics", "Topics of the cluster", controller.topics),
        ("ottla_partitions", "Partitions of the cluster", controller.partitions),
        ("ottla_offline_partitions", "Partitions without a leader", controller.offline_partitions),
        (
            "ottla_not_preferred_leader_partitions",
            "Partitions that their preferred replica does not lead",
            controller.not_preferred_leaders,
        ),
    ] {
        out.family(name, "gauge", &format!("{help}; counted by the controller."));
        out.sample(name, &[], value);
    }
    out.family("ottla_broker_fenced", "gauge", "1 if the broker with this id is fenced.");
    for (id, is_fenced) in &controller.is_fenced {
        out.sample("ottla_broker_fenced", &[("id", &id.to_string())], u8::from(*is_fenced));
    }
    out.family("ottla_broker_restarting", "gauge", "1 if the broker with this id holds a restart permit.");
    for id in controller.is_fenced.keys() {
        let is_restarting = controller.restarting.contains(id);
        out.sample("ottla_broker_restarting", &[("id", &id.to_string())], u8::from(is_restarting));
    }
    out.family("ottla_topic_unhealthy_partitions", "gauge", "Partitions of the topic, by their worst state.");
    for ((health, topic), count) in &controller.unhealthy {
        let state = match health {
            PartitionHealth::InSync => continue,
            PartitionHealth::UnderReplicated => "under_replicated",
            PartitionHealth::UnderMinIsr => "under_min_isr",
            PartitionHealth::Offline => "offline",
        };
        out.sample("ottla_topic_unhealthy_partitions", &[("topic", topic), ("state", state)], count);
    }
}

/// Other brokers than the controller have no series, because a zero would claim that nothing is at risk.
fn write_tolerance(tolerance: Option<&Tolerance>, out: &mut Exposition) {
    out.family("ottla_zones", "gauge", "Racks of the brokers and controllers; counted by the controller.");
    if let Some(tolerance) = tolerance {
        out.sample("ottla_zones", &[], tolerance.zones.len());
    }
    let name = "ottla_failure_domain_at_risk";
    out.family(
        name,
        "gauge",
        "1 if the loss of this zone, broker or disk would stop the quorum or a partition.",
    );
    for risk in tolerance.iter().flat_map(|tolerance| &tolerance.risks) {
        let labels =
            [("kind", risk.domain.kind()), ("name", &risk.domain.name()), ("cause", risk.cause.as_str())];
        out.sample(name, &labels, 1);
    }
}

fn write_events(events: EventCounts, out: &mut Exposition) {
    for (name, help, value) in [
        ("ottla_isr_shrinks_total", "Replicas that left an ISR", events.isr_shrinks),
        ("ottla_isr_expands_total", "Replicas that joined an ISR", events.isr_expands),
        ("ottla_leader_elections_total", "Partition leaders elected", events.leader_elections),
        (
            "ottla_unclean_leader_elections_total",
            "Leaders elected that may lack committed records",
            events.unclean_leader_elections,
        ),
    ] {
        out.family(name, "counter", &format!("{help} while this broker was the controller."));
        out.sample(name, &[], value);
    }
}

/// A leader measures no lag for a follower that has not fetched from it, such as a dead one. So the lag of a follower
/// that is out of sync is a positive lower bound, or absent.
fn write_followers(sample: &ClusterSample, out: &mut Exposition) {
    let mut write = |name: &str, help: &str, value: fn(&Lag) -> f64| {
        out.family(name, "gauge", help);
        for (id, lag) in &sample.followers {
            if value(lag) > 0.0 || !sample.out_of_sync.contains(id) {
                out.sample(name, &[("follower", &id.to_string())], value(lag));
            }
        }
    };
    write(
        "ottla_follower_lag_seconds",
        "Longest time the follower was behind this leader recently.",
        |lag| lag.ms as f64 / 1000.0,
    );
    write("ottla_follower_lag_records", "Maximum offset lag of the follower behind this leader.", |lag| {
        lag.records as f64
    });
}

fn write_moves(sample: &ClusterSample, out: &mut Exposition) {
    let name = "ottla_move_copied_offsets";
    out.family(
        name,
        "gauge",
        "Sum of the end offsets of the new replicas that the follower copies from this leader.",
    );
    for (id, offsets) in &sample.copied_offsets {
        out.sample(name, &[("follower", &id.to_string())], offsets);
    }
    let name = "ottla_move_throttled";
    out.family(
        name,
        "gauge",
        "1 while a copy from this leader to the follower waits for its plan's throttle.",
    );
    for id in sample.copied_offsets.keys() {
        out.sample(name, &[("follower", &id.to_string())], u8::from(sample.throttled_followers.contains(id)));
    }
}

fn write_dirs(dirs: &[DirSample], out: &mut Exposition) {
    type Row = (&'static str, &'static str, fn(&DirSample) -> i64);
    let rows: [Row; 4] = [
        ("ottla_data_dir_full", "1 while the directory rejects writes for lack of space.", |dir| {
            i64::from(dir.is_full)
        }),
        ("ottla_data_dir_offline", "1 if the directory's disk failed.", |dir| i64::from(dir.is_offline)),
        ("ottla_data_dir_free_bytes", "Free space on the directory's disk.", |dir| dir.free_bytes),
        ("ottla_data_dir_total_bytes", "Size of the directory's disk.", |dir| dir.total_bytes),
    ];
    for (name, help, value) in rows {
        out.family(name, "gauge", help);
        for dir in dirs.iter().filter(|dir| value(dir) >= 0) {
            out.sample(name, &[("dir", &*dir.path.to_string_lossy())], value(dir));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(sample: &ClusterSample) -> String {
        let mut out = Exposition::default();
        write(sample, &mut out);
        out.into_text()
    }

    #[test]
    fn only_the_controller_counts_the_cluster() {
        let controller = ControllerSample { active_brokers: 3, offline_partitions: 2, ..Default::default() };
        let counted = text(&ClusterSample { controller: Some(controller), ..Default::default() });
        assert!(counted.contains("\nottla_active_controller 1\n"));
        assert!(counted.contains("\nottla_offline_partitions 2\n"));
        assert!(text(&ClusterSample::default()).contains("\nottla_active_brokers 0\n"));
    }

    #[test]
    fn a_follower_that_is_out_of_sync_has_no_lag_of_zero() {
        let behind = Lag { records: 7, ..Lag::default() };
        let text = text(&ClusterSample {
            followers: [(BrokerId(1), Lag::default()), (BrokerId(2), Lag::default()), (BrokerId(3), behind)]
                .into(),
            out_of_sync: [BrokerId(2), BrokerId(3)].into(),
            ..Default::default()
        });
        let lags: Vec<&str> = text.lines().filter(|line| line.starts_with("ottla_follower_lag")).collect();
        let expected = [
            "ottla_follower_lag_seconds{follower=\"1\"} 0",
            "ottla_follower_lag_records{follower=\"1\"} 0",
            "ottla_follower_lag_records{follower=\"3\"} 7",
        ];
        assert_eq!(lags, expected);
    }

    #[test]
    fn unknown_free_space_has_no_series() {
        let dir = |path: &str, free_bytes| DirSample {
            path: path.into(),
            is_offline: false,
            is_full: false,
            free_bytes,
            total_bytes: 10,
        };
        let text = text(&ClusterSample { dirs: vec![dir("/a", 7), dir("/b", -1)], ..Default::default() });
        assert!(text.contains("\nottla_data_dir_free_bytes{dir=\"/a\"} 7\n"));
        assert!(!text.contains("ottla_data_dir_free_bytes{dir=\"/b\"}"));
        assert!(text.contains("\nottla_data_dir_offline{dir=\"/b\"} 0\n"));
    }
}
