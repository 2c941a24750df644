//! `ottla mirror describe --watch` estimates the rate and the remaining time from consecutive reports.

use super::describe::{notices, print_table};
use super::target::Selection;
use crate::output::{self, note};
use crate::time;
use ottla_admin::mirror::{Trend, is_caught_up, states, summary};
use ottla_client::mirror::MirrorStatus;
use ottla_client::{Admin, ClientError};
use serde_json::json;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(admin: &Admin, selection: &Selection, by_partition: bool) -> anyhow::Result<()> {
    let (mut trend, mut shown_states, mut shown_notices) = (Trend::default(), String::new(), Vec::new());
    loop {
        let status = next_status(admin, selection).await?;
        trend.observe(&status);
        let now = time::format(time::now_ms());
        if selection.target.output.is_json() {
            let mut report = json!(status);
            report["time"] = json!(now);
            report["bytes_per_second"] = json!(trend.bytes_per_second());
            report["remaining_ms"] =
                json!(if is_caught_up(&status) { Some(0) } else { trend.remaining_ms() });
            output::line(&report.to_string())?;
        } else {
            let (states, notices) = (states(&status), notices(&status));
            if states != shown_states {
                print_table(&status, by_partition)?;
            }
            notices
                .iter()
                .filter(|notice| !shown_notices.contains(*notice))
                .try_for_each(|it| output::line(it))?;
            (shown_states, shown_notices) = (states, notices);
            output::line(&format!("{now}  {}", summary(&status, &trend)))?;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn next_status(admin: &Admin, selection: &Selection) -> anyhow::Result<MirrorStatus> {
    loop {
        match selection.status(admin).await {
            Err(error) if error.downcast_ref().is_some_and(ClientError::is_retriable) => {
                note!("warning: {error}")
            }
            status => return status,
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
