//! End-to-end tests of the commands, each against its own broker process.

#![allow(clippy::unwrap_used, reason = "a panic is the right failure in test helpers")]

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdout, Command, Output, Stdio};

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla");

/// A broker on a free port. Dropping it kills the process and deletes its data.
struct Broker {
    process: Child,
    /// Keeps the pipe open, because the broker may write more output.
    _stdout: BufReader<ChildStdout>,
    address: String,
    data: tempfile::TempDir,
}

impl Broker {
    fn start() -> Self {
        let data = tempfile::tempdir().unwrap();
        let mut process = Command::new(OTTLA)
            .args([
                "broker",
                "--listen",
                "127.0.0.1:0",
                "--http",
                "none",
                "--log-level",
                "warn",
                "--data-dir",
            ])
            .arg(data.path().join("data"))
            .args(["--set", "offsets.topic.num.partitions=3", "--set", "group.initial.rebalance.delay.ms=0"])
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut stdout = BufReader::new(process.stdout.take().unwrap());
        let address = stdout
            .by_ref()
            .lines()
            .map_while(Result::ok)
            .find_map(|line| line.trim().strip_prefix("clients").map(|rest| rest.trim().to_owned()))
            .expect("the broker prints its address");
        Self { process, _stdout: stdout, address, data }
    }

    fn run_with(&self, args: &[&str], input: &str) -> Output {
        let mut process = Command::new(OTTLA)
            .args(args)
            .env("OTTLA_BOOTSTRAP", &self.address)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        process.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        process.wait_with_output().unwrap()
    }

    /// Runs a command that must succeed and returns its stdout.
    fn ok_with(&self, args: &[&str], input: &str) -> String {
        let output = self.run_with(args, input);
        let (out, error) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert!(output.status.success(), "ottla {}: {error}", args.join(" "));
        out.into_owned()
    }

    fn ok(&self, args: &[&str]) -> String {
        self.ok_with(args, "")
    }

    /// Runs a command that must fail and returns its stderr.
    fn refused(&self, args: &[&str]) -> String {
        let output = self.run_with(args, "");
        assert_eq!(output.status.code(), Some(1), "ottla {}", args.join(" "));
        String::from_utf8_lossy(&output.stderr).into_owned()
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let exited = self.process.try_wait().unwrap();
        let _ = self.process.kill();
        let _ = self.process.wait();
        assert!(exited.is_none() || std::thread::panicking(), "the broker exited unasked: {exited:?}");
    }
}

#[test]
fn a_topic_is_created_written_read_and_deleted() {
    let broker = Broker::start();
    assert!(
        broker.ok(&["topic", "create", "orders", "-p", "2"]).starts_with("orders: created, 2 partitions")
    );
    broker.ok(&["produce", "orders", "-p", "0", "-k", "key", "-H", "trace=abc", "first", "second"]);
    broker.ok_with(&["produce", "orders", "-p", "1", "--key-separator", ":"], "a:third\nb:fourth\n");
    let read = broker.ok(&[
        "consume",
        "orders",
        "--from-beginning",
        "--until-end",
        "--keys",
        "--headers",
        "--offsets",
    ]);
    let mut lines: Vec<_> = read.lines().collect();
    lines.sort_unstable();
    let expected =
        ["0:0\ttrace=abc\tkey\tfirst", "0:1\ttrace=abc\tkey\tsecond", "1:0\t\ta\tthird", "1:1\t\tb\tfourth"];
    assert_eq!(lines, expected);
    assert_eq!(
        broker.ok(&["consume", "orders", "-p", "1", "--from", "-1", "-e", "-f", "%k=%v%%"]),
        "b=fourth%"
    );
    assert_eq!(broker.ok(&["topic", "list", "--names"]), "orders\n");
    assert_eq!(broker.ok(&["topic", "delete", "orders", "--yes"]), "orders: deleted\n");
    assert_eq!(broker.ok(&["topic", "list", "--names"]), "");
}

#[test]
fn every_codec_round_trips() {
    let broker = Broker::start();
    let lines: String = (0..5000).map(|number| format!("line {number}\n")).collect();
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        broker.ok(&["topic", "create", codec]);
        broker.ok_with(&["produce", codec, "-z", codec], &lines);
        assert_eq!(broker.ok(&["consume", codec, "--from-beginning", "-e"]), lines, "{codec}");
        let log = broker.data.path().join("data").join(format!("{codec}-0"));
        let verified = broker.ok(&["log", "dump", log.to_str().unwrap(), "--verify"]);
        assert!(verified.contains("5000 records"), "{verified}");
    }
}

#[test]
fn consumed_json_can_be_produced() {
    let broker = Broker::start();
    broker.ok(&["topic", "create", "a", "b"]);
    let sent =
        r#"{"key":"k","value_base64":"AP8=","headers":[{"name":"h","value":null}],"timestamp":1500000000}"#;
    broker.ok_with(&["produce", "a", "-f", "json"], sent);
    let read = broker.ok(&["consume", "a", "--from-beginning", "-e", "-f", "json"]);
    broker.ok_with(&["produce", "b", "-f", "json"], &read);
    let again = broker.ok(&["consume", "b", "--from-beginning", "-e", "-f", "json"]);
    assert_eq!(again, read.replace(r#""topic":"a""#, r#""topic":"b""#));
    assert!(
        read.contains(r#""value_base64":"AP8=""#) && read.contains(r#""timestamp":1500000000000"#),
        "{read}"
    );
}

#[test]
fn settings_are_set_shown_and_deleted() {
    let broker = Broker::start();
    broker.ok(&["topic", "create", "orders", "-c", "retention.ms=1000000"]);
    assert!(
        broker.ok(&["config", "get", "topic/orders"]).contains("retention.ms  1000000  DYNAMIC_TOPIC_CONFIG")
    );
    broker.ok(&["config", "set", "topic/orders", "max.message.bytes=1000"]);
    let big = broker.run_with(&["produce", "orders", &"x".repeat(2000)], "");
    assert!(String::from_utf8_lossy(&big.stderr).contains("MESSAGE_TOO_LARGE"));
    broker.ok(&["config", "delete", "topic/orders", "retention.ms", "max.message.bytes"]);
    assert_eq!(broker.ok(&["config", "get", "topic/orders"]), "");
    assert_eq!(
        broker.run_with(&["config", "set", "topic/orders", "retention.ms=soon"], "").status.code(),
        Some(2)
    );
    assert!(broker.refused(&["config", "set", "topic/orders", "retention.ms=-5"]).contains("INVALID_CONFIG"));
    let unknown = broker.refused(&["config", "get", "topic/orders", "retention"]);
    assert!(unknown.contains("ottla config keys"), "{unknown}");
}

#[test]
fn a_groups_offsets_are_moved_shown_and_deleted() {
    let broker = Broker::start();
    broker.ok(&["topic", "create", "orders"]);
    broker.ok(&["produce", "orders", "a", "b", "c"]);
    let plan = ["group", "reset-offsets", "app", "--topic", "orders", "--to-latest"];
    broker.ok(&plan);
    assert_eq!(broker.ok(&["group", "list", "app"]), "", "a plan changes nothing");
    broker.ok(&[&plan[..], &["--execute"]].concat());
    broker.ok(&["group", "reset-offsets", "app", "--all-topics", "--shift-by", "-2", "--execute"]);
    let described = broker.ok(&["group", "describe", "app", "-o", "json"]);
    assert!(described.contains("\"lag\": 2") && described.contains("\"committed_offset\": 1"), "{described}");
    assert_eq!(broker.ok(&["group", "delete", "app"]), "app: deleted\n");
    assert!(broker.refused(&["group", "describe", "app"]).contains("GROUP_ID_NOT_FOUND"));
}

#[test]
fn errors_suggest_a_remedy() {
    let broker = Broker::start();
    broker.ok(&["topic", "create", "orders"]);
    let exists = broker.refused(&["topic", "create", "orders"]);
    assert!(exists.contains("--if-not-exists"), "{exists}");
    let missing = broker.refused(&["consume", "nope"]);
    assert!(missing.contains("ottla topic list"), "{missing}");
    let replicas = broker.refused(&["topic", "create", "many", "-r", "3"]);
    assert!(replicas.contains("ottla cluster info"), "{replicas}");
    let unconfirmed = broker.refused(&["topic", "delete", "orders"]);
    assert!(unconfirmed.contains("--yes"), "{unconfirmed}");
    let misspelt = broker.refused(&["topic", "create", "other", "-c", "retention=1"]);
    assert!(misspelt.contains("retention is not a topic setting"), "{misspelt}");
}

#[test]
fn an_unreachable_broker_has_its_own_exit_code() {
    let output = Command::new(OTTLA).args(["topic", "list", "-b", "127.0.0.1:1"]).output().unwrap();
    assert_eq!(output.status.code(), Some(3));
    assert!(String::from_utf8_lossy(&output.stderr).contains("ottla broker"));
}

#[test]
#[cfg(debug_assertions)]
fn a_panic_on_any_thread_prints_its_callers_and_aborts_the_process() {
    use std::os::unix::process::ExitStatusExt;
    const SIGABRT: i32 = 6;
    let mut command = Command::new(OTTLA);
    let output =
        command.arg("--version").env("OTTLA_TEST_PANIC", "1").env_remove("RUST_BACKTRACE").output().unwrap();
    assert_eq!(output.status.signal(), Some(SIGABRT));
    let report = String::from_utf8_lossy(&output.stderr);
    assert!(report.contains("panicked at") && report.contains("::abort_on_panic"), "{report}");
}

#[test]
fn a_damaged_segment_is_found() {
    let broker = Broker::start();
    broker.ok(&["topic", "create", "orders"]);
    broker.ok(&["produce", "orders", "something to damage"]);
    let segment = broker.data.path().join("data/orders-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&segment).unwrap();
    let copy = broker.data.path().join("00000000000000000000.log");
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&copy, bytes).unwrap();
    let found = broker.refused(&["log", "dump", copy.to_str().unwrap()]);
    assert!(found.contains("1 problem found"), "{found}");
    let whole = broker.ok(&["log", "dump", segment.to_str().unwrap(), "--records"]);
    assert!(whole.contains("value \"something to damage\""), "{whole}");
}

#[test]
fn a_soak_proves_that_every_acknowledged_record_is_readable() {
    let broker = Broker::start();
    let soak =
        ["soak", "steady", "--partitions", "2", "--rate", "300", "--seconds", "1", "--delete", "-o", "json"];
    let printed = broker.ok(&soak);
    let verdict: serde_json::Value = serde_json::from_str(printed.lines().last().unwrap()).unwrap();
    assert_eq!(
        (&verdict["verdict"], &verdict["lost"], &verdict["failed"]),
        (&"ok".into(), &0.into(), &0.into())
    );
    assert!(verdict["acknowledged"].as_u64().unwrap() > 0);
    assert_eq!(broker.ok(&["topic", "list", "--names"]), "", "the topic was deleted");
    assert!(broker.refused(&["soak", "nowhere", "--seconds", "1"]).contains("nowhere"));
}
