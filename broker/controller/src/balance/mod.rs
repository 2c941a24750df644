//! Balances the brokers by load and size. The reasons are in decision 0071.
//!
//! A [`Balancer`] lives beside the active controller for one term. It collects the brokers' reports, and computes
//! proposals from the published image. It changes nothing itself: a proposal becomes an ordinary move plan.
//!
//! Time is counted in *rounds* of `ottla.balance.interval.ms`. The names of the constants assume one minute.
//!
//! Invariants:
//! - A missing report means unknown, and never idle.
//! - A number stands for one list of moves, each with the replicas that it was computed for.

mod effort;
mod history;
mod measurements;
mod model;
mod policy;
mod proposals;
mod report;
mod weighing;

pub use history::History;
pub use policy::Mode;
pub use report::{Call, Histories, Outcome, Report, Traffic, Volumes};

use crate::Request;
use measurements::Measurements;
use model::Model;
use ottla_metadata::{Image, StaticSettings};
use ottla_types::balance::{Answer, Approval, Goal, Proposal, Query, Status};
use ottla_types::{ApiError, BrokerId, ErrorCode, broker_key};
use policy::Policy;
use proposals::Proposals;

const HOUR: u32 = 60;
/// For this long, the balancer leaves a partition alone after a move, and all partitions after a cancellation.
const REST: u32 = 6 * HOUR;
/// No move is proposed while the highest broker is at most this far above the mean.
const EVEN_PERCENT: u32 = 10;
/// Traffic matters once a broker has this much.
const MIN_BYTES_PER_SECOND: u64 = 5_000_000;
/// The memory for the measurements of a partition, and for its copies during planning.
const PARTITION_BYTES: usize = 1_024;

/// What the balancer reads of the world.
#[derive(Debug, Clone, Copy)]
pub struct View<'a> {
    pub image: &'a Image,
    pub file: &'a StaticSettings,
    /// Monotonic milliseconds.
    pub now_ms: u64,
}

impl View<'_> {
    #[must_use]
    pub fn interval_ms(&self) -> u64 {
        self.image.broker_config(broker_key!("ottla.balance.interval.ms"), BrokerId::NONE, self.file)
    }
}

#[derive(Debug, Default)]
pub struct Balancer {
    measurements: Measurements,
    proposals: Proposals,
    policy: Policy,
    /// The result of the last round, without the effort of plans.
    status: Status,
    last_round_ms: Option<u64>,
}

impl Balancer {
    /// Returns the memory to count for the balancer. If it needs more than `limit_bytes`, it forgets everything.
    pub fn fit_into(&mut self, image: &Image, limit_bytes: usize) -> usize {
        let gets_reports = image.data_brokers().nth(1).is_some();
        let needed_bytes = if gets_reports { image.partition_count() * PARTITION_BYTES } else { 0 };
        let lacks_memory = needed_bytes > limit_bytes;
        if lacks_memory {
            *self = Self::default();
        }
        self.measurements.lacks_memory = lacks_memory;
        if lacks_memory { 0 } else { needed_bytes }
    }

    /// # Errors
    /// If a proposal is unknown, or moves do not fit.
    pub fn handle(&mut self, view: View<'_>, call: Call) -> Result<Outcome, ApiError> {
        match call {
            // After a refusal, the broker keeps its histories.
            Call::Report(_) if self.measurements.lacks_memory => {
                Err(ApiError::new(ErrorCode::PolicyViolation, "The controller lacks memory for balancing."))
            }
            Call::Report(report) => Ok(Outcome::Histories(self.measurements.receive(view, report))),
            Call::Query(query) => self.answer(view, query).map(Outcome::Answer),
            Call::Prepare(approval) => Ok(Outcome::Request(Box::new(self.prepare(view, approval)?))),
        }
    }

    #[must_use]
    pub fn status(&self, view: View<'_>) -> Status {
        let mut status = match self.check_settled(view) {
            Ok(()) => self.status.clone(),
            Err(message) => Status { message, ..Status::default() },
        };
        if status
            .suggestion
            .as_ref()
            .is_some_and(|summary| !self.proposals.applies(view.image, summary.number))
        {
            status = Status { message: "partitions have just moved".to_owned(), ..Status::default() };
        }
        status.remaining = effort::of_plans(view.image, &self.measurements);
        status
    }

    fn answer(&mut self, view: View<'_>, query: Query) -> Result<Answer, ApiError> {
        Ok(match query {
            Query::Status {} => Answer::Status(self.status(view)),
            Query::Propose { goal } => {
                self.propose(view, goal).map_or_else(Answer::Unknown, Answer::Proposal)
            }
            Query::Show { number } => Answer::Proposal(self.proposals.find(number)?.shown.clone()),
            Query::Weigh { moves, purpose } => match self.measurements.check_sizes(view) {
                Ok(()) => {
                    Answer::Moves(weighing::weigh(Model::new(view, &self.measurements), &moves, &purpose)?)
                }
                Err(reason) => Answer::Unknown(reason),
            },
        })
    }

    fn propose(&mut self, view: View<'_>, goal: Goal) -> Result<Proposal, String> {
        self.check_settled(view)?;
        if goal == Goal::Size {
            self.measurements.check_sizes(view)?;
        }
        if let Some(recent) = self.proposals.of_this_round(view.image, goal) {
            return Ok(recent.clone());
        }
        Ok(self.proposals.compute(&Model::new(view, &self.measurements), goal).clone())
    }

    /// A proposal is only as good as the assignments and the reports from which it starts.
    fn check_settled(&self, view: View<'_>) -> Result<(), String> {
        let image = view.image;
        check_enabled(view)?;
        if image.data_brokers().count() < 2 {
            return Err("the cluster has only one broker".to_owned());
        }
        if let Some(plan) = image.unfinished_plans().next() {
            return Err(format!("the plan {} is unfinished", plan.name));
        }
        if !image.reassigning().is_empty() {
            return Err("partitions are being reassigned".to_owned());
        }
        check_brokers(image)?;
        self.measurements.check_traffic(view)?;
        self.last_round_ms.map(drop).ok_or_else(|| "the first reports are being evaluated".to_owned())
    }

    /// The volumes may have filled since the proposal was computed.
    fn prepare(&self, view: View<'_>, approval: Approval) -> Result<Request, ApiError> {
        let stored = self.proposals.find(approval.number)?;
        let refusal = |message: String| ApiError::new(ErrorCode::PolicyViolation, message);
        check_enabled(view).and_then(|()| check_brokers(view.image)).map_err(refusal)?;
        self.measurements.check_sizes(view).map_err(refusal)?;
        // The other moves alone could leave the brokers less even than they are.
        if let Some(broker) = stored.closed_target(view.image) {
            return Err(refusal(format!("Broker {broker} is down or cordoned; ask for a new proposal.")));
        }
        for (broker, bytes) in stored.transfers(view.image, &self.measurements).incoming {
            if bytes > self.measurements.room(broker) {
                return Err(refusal(format!(
                    "The proposal would now fill broker {broker} too far; ask for a new one."
                )));
            }
        }
        Ok(stored.request(approval))
    }
}

fn check_enabled(view: View<'_>) -> Result<(), String> {
    if Mode::of(view) == Mode::Off { Err("the setting ottla.balance is off".to_owned()) } else { Ok(()) }
}

fn check_brokers(image: &Image) -> Result<(), String> {
    let has_racks = image.data_brokers().any(|broker| broker.rack.is_some());
    for broker in image.data_brokers() {
        if !broker.is_active() && image.replica_count(broker.id) > 0 {
            return Err(format!("broker {} is down", broker.id));
        }
        // The planner would take it for a rack of its own.
        if has_racks && broker.rack.is_none() && broker.is_active() && broker.accepts_replicas() {
            return Err(format!("broker {} has no rack", broker.id));
        }
    }
    Ok(())
}
