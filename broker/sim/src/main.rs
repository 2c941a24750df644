//! Runs a cluster of real brokers on simulated sockets, disks and clocks, deterministically from a seed.
//!
//! Each seed runs in its own process, so that no global state of one run affects the next. See README.md.

mod bucket;
mod bugs;
mod coverage;
mod history;
mod invariants;
mod network;
mod process;
mod records;
mod scenario;
mod stalls;
mod system;
mod workload;
mod world;

use bugs::{BUGS, MAX_SEEDS};
use clap::builder::PossibleValuesParser;
use clap::{Parser, ValueEnum};
use ottla_node::config::LogFormat;
use ottla_server::observability::logging;
use scenario::{Profile, Scenario};
use std::collections::BTreeMap;
use std::process::{Command, ExitCode};
use std::time::Instant;

const COMMAND: &str = "cargo run --profile sim -p ottla-sim --";

/// Deterministic simulation of an Ottla cluster.
#[derive(Debug, Parser)]
struct Args {
    /// Run one seed and print the brokers' logs.
    #[arg(long, conflicts_with_all = ["seeds", "seconds", "from", "profile", "bugs"])]
    seed: Option<u64>,
    /// The log level for --seed, such as off, debug or info,ottla_sim=debug.
    #[arg(long, default_value = "info", requires = "seed")]
    log: String,
    /// Run --seed without any faults.
    #[arg(long, requires = "seed")]
    calm: bool,
    /// The number of seeds to run [default: 100, or unlimited with --seconds].
    #[arg(long)]
    seeds: Option<usize>,
    /// Start no further seed after this many seconds.
    #[arg(long)]
    seconds: Option<u64>,
    /// The first seed to run.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Run only the seeds of this profile.
    #[arg(long)]
    profile: Option<Profile>,
    /// Plant this bug. Without --seed, try its stored seed and then search for one that reveals it.
    #[arg(long, group = "planted", value_parser = PossibleValuesParser::new(BUGS.iter().map(|(name, ..)| name)))]
    bug: Option<String>,
    /// Plant each bug in turn and find a seed that reveals it.
    #[arg(long, group = "planted")]
    bugs: bool,
    /// With --bugs or --bug, replace each stale round in src/bugs.rs by the one that was found.
    #[arg(long, requires = "planted", conflicts_with = "seed")]
    store: bool,
    /// List the profiles and the counted paths.
    #[arg(long, exclusive = true)]
    list: bool,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let has_passed = match args.seed {
        Some(seed) => simulate(seed, args),
        None if args.list => {
            Profile::value_variants().iter().for_each(|profile| println!("profile={profile:?}"));
            coverage::Path::value_variants().iter().for_each(|path| println!("{path:?}="));
            true
        }
        None if args.bugs || args.bug.is_some() => find_bugs(&args),
        None => run_seeds(&args),
    };
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs one seed in this process, prints one line and exits.
fn simulate(seed: u64, args: Args) -> ! {
    system::virtualize(Profile::entropy(seed));
    // Tokio would catch a panic in a task, but a failed assertion anywhere has to end the run.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        let message = panic.payload_as_str().unwrap_or("panic").replace('\n', " ");
        println!("seed {seed} FAILED at {} ms: {message}", system::now_ms());
        std::process::exit(1);
    }));
    if let Some(bug) = args.bug {
        ottla_types::fail_point::ENABLED.get_or_init(|| bug);
    }
    let levels = logging::init(LogFormat::Text, &args.log).unwrap_or_else(|error| panic!("{error}"));
    let mut scenario = Scenario::random(Profile::of(seed));
    if args.calm {
        scenario.faults.clear();
    }
    tracing::info!(?scenario);
    if scenario.profile == Profile::Mirror {
        pass(seed, &world::Pair::new(&scenario, &levels).run());
    }
    pass(seed, &world::World::new(scenario, levels).run())
}

/// Exits without running the destructors of the brokers.
fn pass(seed: u64, summary: &str) -> ! {
    println!("seed {seed} passed: {summary}");
    std::process::exit(0)
}

/// Runs one seed in a child process and returns the line that it printed, as an error if it failed.
fn run_child(seed: u64, bug: Option<&str>) -> Result<String, String> {
    let mut command = Command::new(std::env::current_exe().expect("the executable has a path"));
    command.args(["--log=off", &format!("--seed={seed}")]).args(bug.map(|bug| format!("--bug={bug}")));
    let output = command.env("RUST_BACKTRACE", "0").output().expect("the executable can be started");
    let line = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    // A signal, or a call of `exit` in a broker, ends the process before it prints its result.
    assert!(line.contains(&format!("seed {seed} ")), "seed {seed} ended early, with {}", output.status);
    if output.status.success() { Ok(line) } else { Err(line) }
}

fn seeds(args: &Args, profile: Option<Profile>) -> impl Iterator<Item = u64> {
    let start = Instant::now();
    (args.from..)
        .filter(move |seed| profile.is_none_or(|profile| Profile::of(*seed) == profile))
        .take(args.seeds.unwrap_or(if args.seconds.is_some() { usize::MAX } else { MAX_SEEDS }))
        .take_while(move |_| args.seconds.is_none_or(|seconds| start.elapsed().as_secs() < seconds))
}

fn run_seeds(args: &Args) -> bool {
    let start = Instant::now();
    let (mut passed, mut failed, mut simulated_ms) = (0, 0, 0.0);
    for seed in seeds(args, args.profile) {
        match run_child(seed, None) {
            Ok(line) => {
                println!("{line}");
                passed += 1;
                simulated_ms += line
                    .split(' ')
                    .find_map(|field| field.strip_prefix("simulated_ms=")?.parse().ok())
                    .unwrap_or(0.0);
            }
            Err(line) => {
                println!("{line}\n  to repeat it: {COMMAND} --seed {seed}");
                failed += 1;
            }
        }
    }
    let speed = simulated_ms / 1_000.0 / start.elapsed().as_secs_f64();
    println!("{passed} seeds passed, {failed} failed, {speed:.0} simulated seconds per second");
    failed == 0
}

fn find_bugs(args: &Args) -> bool {
    let (mut are_all_found, mut passes) = (true, BTreeMap::new());
    for &(bug, profile, round) in
        BUGS.iter().filter(|(bug, ..)| args.bug.as_ref().is_none_or(|name| name == bug))
    {
        let stored = profile.seed(round);
        let others = seeds(args, args.profile.or(Some(profile))).filter(|seed| *seed != stored);
        let found = [stored].into_iter().chain(others).find_map(|seed| {
            let line = run_child(seed, Some(bug)).err()?;
            // A seed that also fails without the bug proves nothing about it.
            passes.entry(seed).or_insert_with(|| run_child(seed, None).is_ok()).then_some((seed, line))
        });
        match &found {
            Some((seed, line)) if *seed == stored => println!("{bug}: found: {line}"),
            Some((seed, line)) => {
                println!("{bug}: found in round {} instead of {round}: {line}", Profile::round(*seed));
                if args.store {
                    bugs::store(bug, *seed).unwrap_or_else(|error| panic!("cannot store {bug}: {error}"));
                }
            }
            None => println!("{bug}: NOT FOUND"),
        }
        are_all_found &= found.is_some();
    }
    are_all_found
}
