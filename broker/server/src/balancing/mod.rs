//! Reports this broker's load to the controller, and on the active controller drives the balancer.

mod reporter;

pub use reporter::LoadReporter;

use ottla_controller::Reply;
use ottla_node::metadata::Metadata;
use ottla_node::metrics::{Exposition, Metrics};
use ottla_types::balance::Status;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Runs the balancer's rounds, and submits its plans.
pub async fn drive(metadata: Arc<Metadata>, metrics: Arc<Metrics>, pause: impl Fn() -> Duration) {
    let latest = Arc::new(Mutex::new(Status::default()));
    let scraped = latest.clone();
    metrics.add_source(move |out| write_metrics(&scraped.lock(), out));
    while !metadata.is_standalone() {
        ottla_runtime::beat::sleep(pause()).await;
        let (status, request) = metadata.poll_balancer().await.unwrap_or_default();
        *latest.lock() = status;
        let Some(request) = request else { continue };
        match metadata.submit(request).await {
            Ok(Reply::MovePlan(Ok(plan))) => {
                tracing::info!(partitions = plan.total, "balancing {}", plan.reason)
            }
            refusal => tracing::warn!(?refusal, "cannot start balancing"),
        }
    }
}

fn write_metrics(status: &Status, out: &mut Exposition) {
    let name = "ottla_balance_imbalance_ratio";
    out.family(
        name,
        "gauge",
        "How far the busiest broker's traffic is above the mean, on the active controller.",
    );
    if let Some(percent) = status.imbalance_percent {
        out.sample(name, &[], f64::from(percent) / 100.0);
    }
    let name = "ottla_move_plan_remaining_bytes";
    out.family(name, "gauge", "Bytes that a move plan has yet to copy, on the active controller.");
    for (plan, effort) in &status.remaining {
        out.sample(name, &[("plan", plan)], effort.bytes);
    }
    let name = "ottla_move_plan_remaining_seconds";
    out.family(
        name,
        "gauge",
        "Time that a move plan still needs at its rate limit, on the active controller.",
    );
    for (plan, effort) in &status.remaining {
        out.sample(name, &[("plan", plan)], effort.seconds);
    }
}
