//! Runs the simulation. These tests need optimization, so only `tests/run seeds bugs` includes them.

use std::collections::BTreeMap;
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

fn field(line: &str, name: &str) -> u64 {
    let value = line.split(' ').find_map(|field| field.strip_prefix(name)?.strip_prefix('=')?.parse().ok());
    value.unwrap_or_else(|| panic!("{name} is missing from: {line}"))
}

/// The number of consecutive seeds that has each profile once.
fn round() -> usize {
    simulate("--list").0.matches("profile=").count()
}

/// The profiles whose further seeds run while the first round has missed a path, and their rounds.
fn search_for(path: &str) -> (&'static [&'static str], std::ops::Range<usize>) {
    let starts_with = |prefixes: &[&str]| prefixes.iter().any(|prefix| path.starts_with(prefix));
    if starts_with(&["Mirror"]) {
        // A mirror run has only some of the operations, and crashes in only some states.
        (&["mirror"], 1..40)
    } else if starts_with(&["ShapeLarge", "RackLostAmongFaults", "PlannedMove"]) {
        (&["scaling"], 1..20)
    } else if starts_with(&["Shape", "Rack"]) {
        (&["racks"], 1..20)
    } else if starts_with(&["Distant", "Starved"]) {
        (&["distance"], 1..10)
    } else if starts_with(&["TieringEnded"]) {
        (&["tiering-off"], 1..20)
    } else if starts_with(&["Tier"]) {
        (&["tiers"], 1..20)
    } else if starts_with(&["Backup"]) {
        (&["backup"], 1..40)
    } else if starts_with(&["Health"]) {
        (&["outages"], 1..20)
    } else if starts_with(&["QueueFailure"]) {
        // Few runs have an outage of a queue, so the search begins at a round that is known to have one.
        (&["queues"], 97..200)
    } else if starts_with(&["Queue", "Acknowledgement", "Redelivered", "Delivered", "DeadLetter"]) {
        (&["queues"], 1..60)
    } else if starts_with(&["Directory", "Log"]) {
        (&["log-dirs"], 1..20)
    } else if starts_with(&["Volume", "ColdBackup", "Addresses", "ChangedByte", "MissingSegment"]) {
        (&["disasters"], 1..20)
    } else {
        // In many runs, records expire before the log reaches its size limit, or no crash meets a cleaning.
        (&["retention", "compaction"], 1..20)
    }
}

#[test]
#[ignore = "needs --profile sim"]
fn the_first_seeds_pass_and_reach_every_profile_shape_and_path() {
    let count = std::env::var("OTTLA_SIM_SEEDS").unwrap_or_else(|_| round().to_string());
    let mut report = simulate(&format!("--seeds {count}")).0;
    let mut further = BTreeMap::new();
    for expected in simulate("--list").0.lines() {
        let (profiles, rounds) = search_for(expected);
        let candidates = further.entry((profiles, rounds.start)).or_insert_with(|| {
            rounds.flat_map(move |n| profiles.iter().map(move |profile| (profile, n * round())))
        });
        while !report.contains(&format!(" {expected}")) {
            let (profile, from) =
                candidates.next().unwrap_or_else(|| panic!("no seed has {expected}\n{report}"));
            report += &simulate(&format!("--profile {profile} --from {from} --seeds 1")).0;
        }
    }
    let seeds = || report.lines().filter(|line| line.starts_with("seed "));
    assert!(seeds().all(|line| field(line, "consumed") > 0 || line.contains("=Blackout")), "{report}");
    assert!(seeds().any(|line| field(line, "commits") > 0), "{report}");
    let has_both_outcomes =
        |line| field(line, "committed_transactions") > 0 && field(line, "aborted_transactions") > 0;
    assert!(seeds().filter(|line| line.contains("=Transactions")).all(has_both_outcomes), "{report}");
}

#[test]
#[ignore = "needs --profile sim"]
fn new_seeds_pass() {
    let first = std::env::var("OTTLA_TEST_SEED").unwrap_or_else(|_| rand::random::<u32>().to_string());
    simulate(&format!("--seeds {} --from {first}", round()));
}

#[test]
#[ignore = "needs --profile sim"]
fn the_same_seed_gives_the_same_trace_at_any_log_level() {
    let traces = [6, 15, 18, 21].map(|seed| {
        let [first, second] = [(); 2].map(|()| simulate(&format!("--seed {seed} --log debug")));
        assert!(first.1.len() > 10_000, "the log has only {} bytes", first.1.len());
        assert!(first == second, "seed {seed} gives two traces");
        assert_eq!(first.0, simulate(&format!("--seed {seed} --log off")).0);
        first.0
    });
    let (same_profile, _) = simulate(&format!("--seed {} --log off", 6 + round()));
    assert_ne!(traces[0].split("trace=").last(), same_profile.split("trace=").last());
}

#[test]
#[ignore = "needs --profile sim"]
fn without_faults_everything_is_acknowledged_read_and_kept() {
    // Only a run without faults checks `acks=1`, and only the `overload` profile always has such a producer.
    for (seed, acks, min) in [(6, "acked", 1_000), (8, "acked", 1_000), (12, "weakly_acked", 10)] {
        let (report, _) = simulate(&format!("--seed {seed} --calm"));
        assert!(field(&report, acks) > min && field(&report, "faults") == 0, "{report}");
    }
}

#[test]
#[ignore = "needs --profile sim"]
fn every_planted_bug_is_found() {
    print!("{}", simulate("--bugs").0);
}
