//! Seeds that must hold: a fixed range, and as many new ones as there are corners. Longer runs:
//! `cargo run --release -p ottla-sim -- --seconds 600`.

use ottla_sim::scenario::{CORNERS, Scenario};
use ottla_sim::world::{Report, View};
use ottla_sim::{PLANTED, run, seeds_to_find};
use std::time::SystemTime;

/// The number in an environment variable, if it is set.
fn from_env(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().expect("a number"))
}

fn hold(seed: u64) -> Report {
    let report = run(Scenario::of_seed(seed), View::default());
    assert!(report.broken.is_empty(), "cargo run -p ottla-sim -- --seed {seed}\n{:?}", report.broken);
    report
}

#[test]
fn nothing_breaks_in_the_first_seeds() {
    let reports: Vec<Report> = (0..from_env("OTTLA_SIM_SEEDS").unwrap_or(CORNERS)).map(hold).collect();
    assert!(
        reports.iter().all(|report| report.consumed > 0 || Scenario::of_seed(report.seed).consumers == 0)
    );
    assert!(reports.iter().any(|report| report.commits > 0));
}

#[test]
fn nothing_breaks_in_new_seeds() {
    let now = || SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs());
    let first = from_env("OTTLA_TEST_SEED").unwrap_or_else(now);
    for seed in first..first + CORNERS {
        hold(seed);
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let trace = |seed| {
        let scenario = Scenario { safety_us: 12_000_000, ..Scenario::of_seed(seed) };
        let report = run(scenario, View { keep_all: true, ..View::default() });
        let text: String = report.last_lines.iter().map(|line| format!("{line}\n")).collect();
        (text, report.trace_hash)
    };
    for seed in [3, 6] {
        let (first, second) = (trace(seed), trace(seed));
        assert!(first.0.len() > 10_000, "a trace of {} bytes", first.0.len());
        assert!(first == second, "seed {seed} gives two traces");
    }
    assert_ne!(trace(3).1, trace(4).1);
}

#[test]
fn without_faults_everything_is_acknowledged_read_and_kept() {
    for seed in [6, 8] {
        let report = run(Scenario::of_seed(seed).without_faults(), View::default());
        assert!(report.broken.is_empty(), "seed {seed}: {:?}", report.broken);
        assert!(report.acknowledged > 1_000 && report.faults.is_empty());
        assert_eq!(report.lost_hopes, 0, "seed {seed}: what a leader alone acknowledged is there, too");
    }
}

/// `cargo run --release -p ottla-sim -- --bugs` prints how many seeds each one takes.
#[test]
#[ignore = "takes minutes without optimization; `tests/run seeds` runs it"]
fn every_planted_mistake_is_found() {
    let missed: Vec<_> = PLANTED
        .into_iter()
        .filter(|&(bug, corner, seeds)| seeds_to_find(bug, corner, seeds).is_none())
        .collect();
    assert!(missed.is_empty(), "not found (mistake, corner, seeds): {missed:?}");
}
