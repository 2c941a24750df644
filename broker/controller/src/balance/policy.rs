//! Decides in each round whether to suggest a proposal, and whether to execute one without an approval.

use super::model::Model;
use super::{Balancer, EVEN_PERCENT, HOUR, History, MIN_BYTES_PER_SECOND, REST, View};
use crate::Request;
use ottla_metadata::Image;
use ottla_types::balance::{Approval, BALANCE_PLAN, Goal, Status};
use ottla_types::move_plan::{MoveLimits, MovePlanState};
use ottla_types::{BrokerEpoch, BrokerId, broker_key};

/// The balancer speaks up once the highest broker is more than this above the mean.
const UNEVEN_PERCENT: u32 = 20;
/// The rounds for which all brokers must have been in sync before the balancer acts.
const CALM_ROUNDS: u32 = 10;
/// An imbalance lasts across a pause of this many rounds, such as that between the runs of a job.
const PAUSE_ROUNDS: u32 = 15;

/// The values of `ottla.balance`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Off,
    Suggest,
    Leaders,
    Full,
}

impl Mode {
    #[must_use]
    pub fn of(view: View<'_>) -> Self {
        let value: String = view.image.broker_config(broker_key!("ottla.balance"), BrokerId::NONE, view.file);
        match value.trim() {
            "off" => Self::Off,
            "leaders" => Self::Leaders,
            "full" => Self::Full,
            _ => Self::Suggest,
        }
    }
}

/// The counters that hold back an automatic plan. A new controller starts them again, and so waits longer.
#[derive(Debug, Default)]
pub(super) struct Policy {
    /// Rises in each uneven round and falls in each other one, so that noise does not reset it. At most an hour.
    uneven_rounds: u32,
    counted_goal: Option<Goal>,
    /// The remaining rounds of a pause that still count as uneven.
    pause_rounds: u32,
    calm_rounds: u32,
    last_broker_epoch: Option<BrokerEpoch>,
    /// The id of the cancelled plan, and the rounds since its cancellation.
    cancelled: Option<(u64, u32)>,
}

impl Policy {
    fn observe(&mut self, image: &Image) {
        let has_restart =
            self.last_broker_epoch.replace(image.last_broker_epoch()) != Some(image.last_broker_epoch());
        let mut partitions = image.topics().values().flat_map(|topic| &topic.partitions);
        let is_in_sync = partitions.all(|partition| partition.isr.len() == partition.replicas.len());
        let is_calm = is_in_sync && !has_restart && image.permits().is_empty();
        self.calm_rounds = if is_calm { CALM_ROUNDS.min(self.calm_rounds + 1) } else { 0 };
        let own = image.move_plans().values().find(|plan| plan.name == BALANCE_PLAN);
        self.cancelled =
            own.filter(|plan| plan.state == MovePlanState::Cancelled).map(|plan| match self.cancelled {
                Some((id, rounds)) if id == plan.id => (id, REST.min(rounds + 1)),
                _ => (plan.id, 0),
            });
    }

    /// An imbalance that no move could help must not shorten the wait for the next one.
    fn count(&mut self, is_uneven: bool, suggested: Option<Goal>) {
        if suggested.is_some() && suggested != self.counted_goal {
            self.counted_goal = suggested;
            self.uneven_rounds = 0;
        }
        self.pause_rounds = if is_uneven { PAUSE_ROUNDS } else { self.pause_rounds.saturating_sub(1) };
        self.uneven_rounds = if suggested.is_some() && self.pause_rounds > 0 {
            HOUR.min(self.uneven_rounds + 1)
        } else {
            self.uneven_rounds.saturating_sub(1)
        };
    }

    fn hindrance(&self, mode: Mode, goal: Goal, has_recent_moves: bool) -> Option<&'static str> {
        if mode != Mode::Full && goal != Goal::Leaders {
            Some("a proposal waits for approval")
        } else if self.cancelled.is_some_and(|(_, rounds)| rounds < REST) {
            Some("automatic balancing pauses, because its last plan was cancelled")
        } else if has_recent_moves {
            Some("automatic balancing waits, because some of these partitions have moved lately")
        } else if self.calm_rounds < CALM_ROUNDS {
            Some("automatic balancing waits until all brokers have been in sync for a while")
        } else if self.uneven_rounds < HOUR {
            Some("automatic balancing starts if the imbalance lasts")
        } else {
            None
        }
    }
}

impl Balancer {
    #[must_use]
    pub fn is_round_due(&self, view: View<'_>) -> bool {
        let round_of = |time_ms: u64| time_ms / view.interval_ms();
        self.last_round_ms.map(round_of) != Some(round_of(view.now_ms))
            && self.measurements.check_traffic(view).is_ok()
    }

    /// Returns the request that starts an automatic plan, if one is due.
    pub fn run_round(&mut self, view: View<'_>) -> Option<Request> {
        self.last_round_ms = Some(view.now_ms);
        self.measurements.close_round(view.image);
        self.proposals.begin_round();
        self.policy.observe(view.image);
        self.status = Status { message: "the cluster has just changed".to_owned(), ..Status::default() };
        self.check_settled(view).ok()?;

        let mode = Mode::of(view);
        let model = Model::new(view, &self.measurements);
        let is_filling = self.measurements.check_sizes(view).is_ok() && is_filling_unevenly(&model);
        let latest = model.distribution(Goal::Load, &model.latest_traffic(), &model.sets);
        let is_traffic_uneven =
            latest.highest_load() >= MIN_BYTES_PER_SECOND && latest.imbalance_percent() > EVEN_PERCENT;
        let peak = model.distribution(Goal::Load, &model.weights(Goal::Load), &model.sets);
        self.status.imbalance_percent = Some(peak.imbalance_percent());
        let mut goals = Vec::from_iter(is_filling.then_some(Goal::Size));
        self.status.message = if peak.highest_load() < MIN_BYTES_PER_SECOND {
            "the traffic is too low to need balancing".to_owned()
        } else if peak.imbalance_percent() <= UNEVEN_PERCENT {
            format!("no broker's traffic is more than {UNEVEN_PERCENT}% above the mean")
        } else {
            if mode == Mode::Leaders {
                goals.insert(0, Goal::Leaders);
            }
            goals.push(Goal::Load);
            "the traffic is uneven, but no move would help".to_owned()
        };
        let mut summaries =
            goals.into_iter().map(|goal| self.proposals.compute(&model, goal).summary.clone());
        self.status.suggestion = summaries.find(|summary| summary.partitions > 0);
        let suggested = self.status.suggestion.as_ref().map(|summary| summary.goal);
        self.policy.count(is_traffic_uneven || suggested == Some(Goal::Size), suggested);
        let summary = self.status.suggestion.as_ref()?;
        let stored = self.proposals.find(summary.number).ok()?;
        let is_resting = |key| self.measurements.histories.get(key).is_some_and(History::is_resting);
        if let Some(hindrance) = self.policy.hindrance(mode, summary.goal, stored.keys.iter().any(is_resting))
        {
            hindrance.clone_into(&mut self.status.message);
            return None;
        }
        "automatic balancing is starting".clone_into(&mut self.status.message);
        self.policy.uneven_rounds = 0;
        let reason = format!(
            "proposal {}, by {}, from {}% above the mean to {}%",
            summary.number,
            summary.goal.as_str(),
            summary.imbalance_percent.before,
            summary.imbalance_percent.after
        );
        Some(stored.request(Approval {
            reason: Some(reason),
            ..Approval::new(summary.number, MoveLimits::default())
        }))
    }
}

fn is_filling_unevenly(model: &Model<'_>) -> bool {
    let is_full = |id: BrokerId| model.measurements.volumes(id).is_some() && model.measurements.room(id) == 0;
    model.brokers.iter().any(|broker| is_full(broker.id))
        && model.distribution(Goal::Size, &model.weights(Goal::Size), &model.sets).imbalance_percent()
            > EVEN_PERCENT
}
