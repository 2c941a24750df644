//! `ottla mirror describe --watch` estimates the rate and the remaining time from consecutive reports.

use super::describe::{notices, print_table, states, total_lag};
use super::target::{Selection, partitions};
use crate::output::{self, count, note};
use crate::{progress, time};
use ottla_client::mirror::{MirrorState, MirrorStatus};
use ottla_client::{Admin, ClientError};
use serde_json::json;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(1);
/// Rates are averaged over this many reports.
const WINDOW: usize = 30;
/// The copy of a busy topic always has some lag, and counts as caught up while it is at most this old.
const CAUGHT_UP_MS: u64 = 2_000;

#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Instant,
    copied_bytes: u64,
    lag: u64,
}

#[derive(Debug, Default)]
struct Trend {
    samples: VecDeque<Sample>,
    max_lag: u64,
}

impl Trend {
    fn add(&mut self, sample: Sample) {
        // The count of a broker that restarts begins at zero.
        self.samples.retain(|earlier| earlier.copied_bytes <= sample.copied_bytes);
        if self.samples.len() == WINDOW {
            self.samples.pop_front();
        }
        self.samples.push_back(sample);
        self.max_lag = self.max_lag.max(sample.lag);
    }

    fn per_second(&self, change: fn(&Sample, &Sample) -> u64) -> Option<f64> {
        let (first, last) = (self.samples.front()?, self.samples.back()?);
        (last.at > first.at).then(|| change(first, last) as f64 / (last.at - first.at).as_secs_f64())
    }

    fn bytes_per_second(&self) -> Option<u64> {
        self.per_second(|first, last| last.copied_bytes - first.copied_bytes).map(|rate| rate as u64)
    }

    /// Uses the rate at which the lag shrinks, because the source keeps growing.
    fn remaining_ms(&self) -> Option<u64> {
        let rate =
            self.per_second(|first, last| first.lag.saturating_sub(last.lag)).filter(|rate| *rate > 0.0)?;
        Some((self.samples.back()?.lag as f64 / rate * 1000.0) as u64)
    }
}

pub(super) async fn run(admin: &Admin, selection: &Selection, by_partition: bool) -> anyhow::Result<()> {
    let (mut trend, mut shown_states, mut shown_notices) = (Trend::default(), String::new(), Vec::new());
    loop {
        let status = next_status(admin, selection).await?;
        match total_lag(&status) {
            Some(lag) => trend.add(Sample { at: Instant::now(), copied_bytes: status.copied_bytes, lag }),
            None => trend.samples.clear(),
        }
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

fn is_caught_up(status: &MirrorStatus) -> bool {
    let mut active =
        partitions(status).map(|(_, it)| it).filter(|it| it.state != MirrorState::Stopped).peekable();
    status.source_error.is_none()
        && active.peek().is_some()
        && active.all(|it| {
            it.state.is_copying() && it.lag().is_some() && it.lag_ms.is_some_and(|ms| ms <= CAUGHT_UP_MS)
        })
}

fn summary(status: &MirrorStatus, trend: &Trend) -> String {
    let Some(lag) = total_lag(status) else { return "the lag is unknown".to_owned() };
    let outlook = match trend.remaining_ms() {
        _ if is_caught_up(status) => "caught up".to_owned(),
        _ if lag == 0 || !partitions(status).any(|it| it.1.state.is_copying()) => states(status),
        Some(ms) => {
            let percent = (100.0 * (1.0 - lag as f64 / trend.max_lag as f64)).floor();
            format!("{percent}% done, about {} remaining", time::format_duration(ms))
        }
        None if trend.samples.len() < WINDOW => "estimating the time".to_owned(),
        None => "the lag is not shrinking".to_owned(),
    };
    let rate =
        trend.bytes_per_second().map(|rate| format!(" at {}/s", progress::bytes(rate))).unwrap_or_default();
    format!(
        "{} copied{rate}, lag {}, {outlook}",
        progress::bytes(status.copied_bytes),
        count(lag as usize, "offset")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn estimate(samples: &[(u64, u64)]) -> (Option<u64>, Option<u64>) {
        let (mut trend, start) = (Trend::default(), Instant::now());
        for (&(copied_bytes, lag), index) in samples.iter().zip(0..) {
            trend.add(Sample { at: start + INTERVAL * index, copied_bytes, lag });
        }
        (trend.bytes_per_second(), trend.remaining_ms())
    }

    #[test]
    fn the_remaining_time_needs_a_shrinking_lag() {
        assert_eq!(estimate(&[(0, 100)]), (None, None));
        assert_eq!(estimate(&[(0, 100), (500, 120)]), (Some(500), None));
        assert_eq!(estimate(&[(0, 100), (500, 95), (1000, 80)]), (Some(500), Some(8000)));
    }

    #[test]
    fn a_restarted_broker_restarts_the_estimate() {
        assert_eq!(estimate(&[(9000, 500), (0, 100), (500, 50)]), (Some(500), Some(1000)));
    }
}
