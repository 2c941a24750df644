//! Measures the controller of 100 brokers in three zones. `bench/controller` runs this for each number of partitions.

mod balance;
mod cluster;

use cluster::{BROKERS, Cluster, ZONES};
use ottla_controller::balance::View;
use ottla_metadata::{Image, StaticSettings};
use ottla_types::{BrokerId, OFFSETS_TOPIC};
use std::time::{Duration, Instant};

const PARTITIONS_PER_TOPIC: i32 = 50;
/// One topic in this many has a single replica, so that the loss of a zone leaves partitions without a leader.
const TOPICS_PER_UNREPLICATED: i32 = 40;
const HEARTBEAT_ROUNDS: usize = 501;
/// Two of these exceed the session timeout.
const SILENCE_MS: u64 = 5_000;

fn main() {
    let argument = std::env::args().nth(1).and_then(|text| text.parse().ok());
    let partitions: i32 = argument.expect("usage: large_cluster PARTITIONS [balance]");
    let empty_mb = resident_mb();
    let mut cluster = Cluster::start();
    cluster.create_topic(OFFSETS_TOPIC.to_owned(), PARTITIONS_PER_TOPIC, 3);
    for number in 1..partitions / PARTITIONS_PER_TOPIC {
        let replication_factor = if number % TOPICS_PER_UNREPLICATED == 1 { 1 } else { 3 };
        cluster.create_topic(format!("team.events-{number}"), PARTITIONS_PER_TOPIC, replication_factor);
    }
    if std::env::args().nth(2).is_some_and(|mode| mode == "balance") {
        return plan_balance(&cluster.image);
    }
    let metadata_mb = resident_mb() - empty_mb;
    let survivors: Vec<BrokerId> = (0..BROKERS).filter(|id| id % ZONES != 0).map(BrokerId).collect();
    let heartbeat = median_heartbeat(&mut cluster, &survivors);
    let zone_loss = lose_zone(&mut cluster, &survivors);
    let later_mb = resident_mb() - empty_mb;
    let later_heartbeat = median_heartbeat(&mut cluster, &survivors);
    let peak_mb = status_mb("VmHWM:");
    println!(
        "| {partitions} | {metadata_mb:.0} MB | {heartbeat:.1?} | {zone_loss:.2?} | {later_mb:.0} MB | {later_heartbeat:.1?} | {peak_mb:.0} MB |"
    );
}

fn plan_balance(image: &Image) {
    let view = View { image, file: &StaticSettings::new(), now_ms: 0 };
    let before_mb = resident_mb();
    let mut balancer = balance::with_reports(view);
    let started = cpu_time();
    balancer.run_round(view);
    let spent = cpu_time() - started;
    let memory_mb = resident_mb() - before_mb;
    let result = balancer.status(view).suggestion.map_or("none".to_owned(), |summary| {
        format!(
            "{} moves, from {}% to {}%",
            summary.partitions, summary.imbalance_percent.before, summary.imbalance_percent.after
        )
    });
    println!("| {} | {spent:.2?} | {memory_mb:.0} MB | {result} |", image.partition_count());
}

fn median_heartbeat(cluster: &mut Cluster, brokers: &[BrokerId]) -> Duration {
    let mut rounds = Vec::new();
    for _ in 0..HEARTBEAT_ROUNDS {
        let started = Instant::now();
        for broker in brokers {
            cluster.heartbeat(*broker);
        }
        rounds.push(started.elapsed() / brokers.len() as u32);
    }
    rounds.sort_unstable();
    rounds[HEARTBEAT_ROUNDS / 2]
}

/// Returns the CPU time for fencing the other brokers, electing leaders and confirming the ISRs.
fn lose_zone(cluster: &mut Cluster, survivors: &[BrokerId]) -> Duration {
    let started = cpu_time();
    for _ in 0..2 {
        cluster.wait(SILENCE_MS);
        for broker in survivors {
            cluster.heartbeat(*broker);
        }
    }
    for broker in survivors {
        cluster.confirm_isrs(*broker);
    }
    let spent = cpu_time() - started;
    let partitions = cluster.image.topics().values().flat_map(|topic| &topic.partitions);
    for partition in partitions.filter(|partition| partition.replicas.len() > 1) {
        assert!(
            survivors.contains(&partition.leader) && partition.isr.len() == 2 && partition.elr.is_empty(),
            "{partition:?}"
        );
    }
    assert!(!cluster.image.leaderless().is_empty());
    spent
}

fn cpu_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is to a live timespec.
    assert_eq!(unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &raw mut time) }, 0);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// First returns freed memory to the system, as a broker does every minute.
fn resident_mb() -> f64 {
    #[cfg(target_env = "gnu")]
    // SAFETY: the call touches only free memory.
    unsafe {
        libc::malloc_trim(0);
    }
    status_mb("RssAnon:")
}

fn status_mb(field: &str) -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("this benchmark needs Linux");
    let line = status.lines().find_map(|line| line.strip_prefix(field)).expect("the field exists");
    let kibibytes: f64 = line.trim().trim_end_matches(" kB").parse().expect("the field is a number");
    kibibytes * 1024.0 / 1e6
}
