//! Holds the [`Balancer`] of the active controller. Planning takes up to a second, so it runs outside the node's task.

use super::Metadata;
use crate::config::BrokerConfig;
use crate::process::blocking;
use ottla_controller::Request;
use ottla_controller::balance::{Balancer, Call, Outcome, View};
use ottla_metadata::StaticSettings;
use ottla_metadata::memory::{Claimant, Use};
use ottla_types::balance::Status;
use ottla_types::{ApiError, ErrorCode};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// With more partitions, the balancer's work would delay the connections of its thread.
const FEW_PARTITIONS: usize = 200;

#[derive(Debug)]
pub(super) struct Seat {
    /// The balancer of a Raft term.
    current: Mutex<Option<(u64, Box<Balancer>)>>,
    file: StaticSettings,
    started: Instant,
}

impl Seat {
    pub fn new(config: &BrokerConfig) -> Self {
        Self { current: Mutex::default(), file: config.static_settings.clone(), started: Instant::now() }
    }
}

impl Metadata {
    pub(super) async fn call_local_balancer(
        &self,
        call: Call,
    ) -> Result<Result<Outcome, ApiError>, ErrorCode> {
        let handled = self
            .with_balancer(|balancer, view| blocking::run_if(is_large(view), || balancer.handle(view, call)));
        handled.await.ok_or(ErrorCode::NotController)
    }

    /// Returns the balancer's status and any plan that it wants to start, if this node is the active controller.
    pub async fn poll_balancer(&self) -> Option<(Status, Option<Request>)> {
        let polled = self.with_balancer(|balancer, view| {
            let is_due = balancer.is_round_due(view);
            let has_work = is_due || view.image.unfinished_plans().next().is_some();
            blocking::run_if(has_work && is_large(view), || {
                let request = if is_due { balancer.run_round(view) } else { None };
                (balancer.status(view), request)
            })
        });
        polled.await
    }

    async fn with_balancer<T>(&self, work: impl FnOnce(&mut Balancer, View<'_>) -> T) -> Option<T> {
        let mut current = self.balancer.current.lock().await;
        let leader = self.controller();
        current.take_if(|(term, _)| *term != leader.term || !leader.is_local);
        if !leader.is_local {
            self.memory.set(Use::Balancer, 0);
            return None;
        }
        let (_, balancer) = current.get_or_insert_with(|| (leader.term, Box::default()));
        let image = self.image();
        let limit_bytes = self.memory.limit_of(Use::Balancer, Claimant::New);
        self.memory.set(Use::Balancer, balancer.fit_into(&image, limit_bytes));
        let now_ms = self.balancer.started.elapsed().as_millis() as u64;
        Some(work(balancer, View { image: &image, file: &self.balancer.file, now_ms }))
    }
}

fn is_large(view: View<'_>) -> bool {
    view.image.partition_count() > FEW_PARTITIONS
}
