//! Idle connections and server shutdown.

use super::*;

fn resident_bytes() -> usize {
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap();
    statm.split(' ').nth(1).unwrap().parse::<usize>().unwrap() * 4096
}

/// Repeats the calling test in a process of its own and returns true, unless this already is that process.
fn has_run_in_own_process() -> bool {
    const MARKER: &str = "TEST_HAS_OWN_PROCESS";
    if std::env::var_os(MARKER).is_some() {
        return false;
    }
    let mut command = std::process::Command::new(std::env::current_exe().unwrap());
    let output =
        command.args(["--exact", std::thread::current().name().unwrap()]).env(MARKER, "1").output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("ok. 1 passed"), "{report}");
    true
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_connection_costs_a_few_kilobytes_even_after_large_requests() {
    const CONNECTIONS: usize = 400;
    // The memory of concurrent tests would count as well.
    if has_run_in_own_process() {
        return;
    }
    let fixture = Fixture::start(NetConfig::default());
    let body = pattern(30_000);
    let open_and_use = |count: usize| {
        let mut clients: Vec<_> = (0..count).map(|_| fixture.connect()).collect();
        for client in &mut clients {
            client.request(1, &body);
            client.response();
        }
        clients
    };
    // The first round pays for what the process needs once, such as its code and its threads.
    let first = open_and_use(50);
    let before = resident_bytes();
    let second = open_and_use(CONNECTIONS);
    let each = resident_bytes().saturating_sub(before) / CONNECTIONS;
    assert!(each < 12_000, "{each} bytes for each connection");
    assert_eq!(fixture.server.open_connections(), first.len() + second.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_connection_is_closed_after_its_time_and_a_busy_one_is_not() {
    let config = NetConfig { idle_timeout: Some(Duration::from_secs(2)), ..NetConfig::default() };
    let fixture = Fixture::start(config);
    // The busy connection is the older one, so its age alone would close it first.
    let mut busy = fixture.connect();
    let mut idle = fixture.connect();
    eventually(|| {
        let has_closed = !fixture.recorder.closed.lock().is_empty();
        busy.request(1, b"x");
        busy.response();
        has_closed
    })
    .await;
    assert!(idle.is_closed());
    assert_eq!(*fixture.recorder.closed.lock(), [CloseReason::Idle]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_answers_what_is_in_flight_and_then_closes() {
    let fixture = Fixture::start(NetConfig::default());
    let mut client = fixture.connect();
    let mut idle = fixture.connect();
    client.request(1, &[b'w', 150, b'!']);
    eventually(|| fixture.handler.handled.load(SeqCst) == 1).await;
    let reader = std::thread::spawn(move || {
        let answer = client.response();
        (answer, client.is_closed(), idle.is_closed())
    });
    fixture.server.shutdown(Duration::from_secs(5)).await;
    assert_eq!(reader.join().unwrap(), ((1, b"!".to_vec()), true, true));
    assert!(TcpStream::connect(fixture.address).is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_does_not_wait_longer_than_its_deadline() {
    let fixture = Fixture::start(NetConfig::default());
    let mut client = fixture.connect();
    client.request(1, b"p");
    eventually(|| fixture.handler.handled.load(SeqCst) == 1).await;
    fixture.server.shutdown(Duration::from_millis(50)).await;
    assert_eq!(fixture.handler.dropped.load(SeqCst), 1);
    assert!(client.is_closed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_does_not_wait_for_fetches_that_wait_for_data() {
    let fixture = Fixture::start(NetConfig::default());
    let mut client = fixture.connect();
    client.send(&[frame(1, &[b'w', 50, b'!']), frame_of(1, 4, 2, b"p")].concat());
    eventually(|| fixture.handler.handled.load(SeqCst) == 2).await;
    let reader = std::thread::spawn(move || (client.response(), client.is_closed()));
    let stopped = fixture.server.shutdown(Duration::from_secs(60));
    tokio::time::timeout(Duration::from_secs(5), stopped).await.unwrap();
    assert_eq!(reader.join().unwrap(), ((1, b"!".to_vec()), true));
}

#[tokio::test]
async fn a_port_in_use_gives_a_clear_error() {
    let taken = BoundListener::bind("PLAINTEXT", "127.0.0.1", 0, 1).unwrap();
    let error = BoundListener::bind("PLAINTEXT", "127.0.0.1", taken.address().port(), 1).unwrap_err();
    let expected = format!(
        "listener PLAINTEXT: cannot listen on {}: the port is in use by another process",
        taken.address()
    );
    assert_eq!(error.to_string(), expected);
}
