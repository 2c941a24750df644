//! An administrator who runs the real health check every second, as `ottla cluster health` does.

use super::session::sleep_ms;
use crate::history::SharedHistory;
use crate::invariants::health::Check;
use crate::network::address;
use crate::system::{OnOnlyThread, now_ms};
use ottla_admin::health::{self, findings};
use ottla_client::{Admin, Client, ClientOptions};
use rand::rng;
use rand::seq::SliceRandom;

const INTERVAL_MS: u64 = 1_000;

/// Never returns. The checks overlap, so that one that waits for a timeout does not delay the next. With `may_lose`,
/// some topics do not sync, and the report of a possible loss rightly outlasts the run.
pub async fn run(brokers: i32, may_lose: bool, history: SharedHistory) {
    loop {
        sleep_ms(INTERVAL_MS).await;
        tokio::spawn(OnOnlyThread(Box::pin(check(brokers, may_lose, history.clone()))));
    }
}

async fn check(brokers: i32, may_lose: bool, history: SharedHistory) {
    let mut bootstrap: Vec<String> = (1..=brokers).map(|id| address(id).to_string()).collect();
    bootstrap.shuffle(&mut rng());
    let options = ClientOptions {
        connect_timeout: health::TIMEOUT,
        request_timeout: health::TIMEOUT,
        retry_timeout: health::TIMEOUT,
        ..ClientOptions::default()
    };
    let began_ms = now_ms();
    let admin = Client::connect(&bootstrap.join(","), options).await.map(Admin::new);
    let mut found = findings(admin, None).await;
    found.problems.retain(|problem| !(may_lose && problem.code == "PossibleLoss"));
    let problems = found.problems.iter().map(|it| format!("{}: {}", it.summary, it.detail)).collect();
    let check = Check { began_ms, ended_ms: now_ms(), problems };
    tracing::debug!(?check, "checked the health");
    history.lock().health.record(check);
}
