//! Runs the simulation. These tests need optimization, so only `tests/run seeds` includes them.

use std::process::Command;

/// Returns the standard output and the log of a successful run.
fn simulate(arguments: &str) -> (String, String) {
    let output =
        Command::new(env!("CARGO_BIN_EXE_ottla-sim")).args(arguments.split(' ')).output().expect("it starts");
    let [report, log] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    assert!(output.status.success(), "ottla-sim {arguments}\n{log}{report}");
    (report, log)
}

fn field(line: &str, name: &str) -> Option<u64> {
    line.split(' ').find_map(|field| field.strip_prefix(name)?.strip_prefix('=')?.parse().ok())
}

#[test]
#[ignore = "needs --profile sim"]
fn the_first_seeds_pass() {
    let count = std::env::var("OTTLA_SIM_SEEDS").unwrap_or_else(|_| "60".to_owned());
    let (report, _) = simulate(&format!("--seeds {count}"));
    assert!(report.lines().all(|line| field(line, "consumed") != Some(0) || line.contains("Blackout")));
    assert!(report.lines().any(|line| field(line, "commits") > Some(0)));
    let has_both_outcomes = |line| {
        field(line, "committed_transactions") > Some(0) && field(line, "aborted_transactions") > Some(0)
    };
    assert!(report.lines().filter(|line| line.contains("=Transactions")).all(has_both_outcomes), "{report}");
}

#[test]
#[ignore = "needs --profile sim"]
fn new_seeds_pass() {
    let first = std::env::var("OTTLA_TEST_SEED").unwrap_or_else(|_| rand::random::<u32>().to_string());
    simulate(&format!("--seeds 16 --from {first}"));
}

#[test]
#[ignore = "needs --profile sim"]
fn the_same_seed_gives_the_same_trace_at_any_log_level() {
    for seed in [2, 3, 6, 15] {
        let [first, second] = [(); 2].map(|()| simulate(&format!("--seed {seed} --log debug")));
        assert!(first.1.len() > 10_000, "the log has only {} bytes", first.1.len());
        assert!(first == second, "seed {seed} gives two traces");
        assert_eq!(first.0, simulate(&format!("--seed {seed} --log off")).0);
    }
    let [first, second] = [3, 19].map(|seed| simulate(&format!("--seed {seed}")).0);
    assert_ne!(first.split("trace=").last(), second.split("trace=").last());
}

#[test]
#[ignore = "needs --profile sim"]
fn without_faults_everything_is_acknowledged_read_and_kept() {
    for seed in [6, 8] {
        let (report, _) = simulate(&format!("--seed {seed} --calm"));
        assert!(field(&report, "acked") > Some(1_000) && field(&report, "faults") == Some(0), "{report}");
    }
}

#[test]
#[ignore = "needs --profile sim"]
fn every_planted_bug_is_found() {
    simulate("--bugs");
}
