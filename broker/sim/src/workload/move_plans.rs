//! Submits and steers move plans, which then run during the faults and the administrator's other changes.

use super::admin::broker_ids;
use super::session::sleep_ms;
use crate::coverage::Path;
use crate::history::SharedHistory;
use ottla_client::balance::{Approval, Goal};
use ottla_client::{Admin, MoveLimits, MovePlanAction, NewMovePlan, PlannedMove};
use ottla_metadata::{Image, MovePlanImage};
use ottla_types::TopicPartition;
use rand::seq::{IteratorRandom, SliceRandom};
use rand::{random_bool, random_range, rng};

const NAME_PREFIX: &str = "simulation/";

/// Whether the administrator has submitted the plan, and not the controller.
pub fn is_own(plan: &MovePlanImage) -> bool {
    plan.name.starts_with(NAME_PREFIX)
}

/// Alters an unfinished plan of the administrator, approves a proposal, or submits a plan that
/// may replace or overlap another.
pub async fn submit_or_alter(admin: &Admin, image: &Image, history: &SharedHistory) {
    let limits = MoveLimits {
        max_moves: Some(random_range(1..5)),
        bytes_per_second: random_bool(0.7).then(|| random_range(1_000..30_000)),
    };
    let existing =
        image.unfinished_plans().filter(|plan| is_own(plan)).choose(&mut rng()).filter(|_| random_bool(0.6));
    if let Some(plan) = existing {
        let action = match random_range(0..5) {
            0 => MovePlanAction::Pause,
            1 => MovePlanAction::Cancel,
            2 => MovePlanAction::SetLimits(limits),
            _ => MovePlanAction::Resume,
        };
        _ = admin.alter_move_plan(&plan.name, action).await;
    } else if approve_proposal(admin, limits, history).await.is_none() {
        let name = format!("{NAME_PREFIX}{}", random_range(0..2));
        let plan = NewMovePlan { name, reason: String::new(), moves: random_moves(image), limits };
        for planned in &plan.moves {
            history.lock().placements.hand_over(&TopicPartition::new(&*planned.topic, planned.partition));
        }
        _ = admin.submit_move_plan(plan).await;
    }
}

/// The workloads use few of the partitions, so their traffic is uneven. The rack invariant stays in force, because a
/// proposal must keep the racks by itself.
async fn approve_proposal(admin: &Admin, limits: MoveLimits, history: &SharedHistory) -> Option<()> {
    let goal = [Goal::Load, Goal::Leaders, Goal::Size].into_iter().choose(&mut rng())?;
    let summary = admin.propose(goal).await.ok()?.ok()?.summary;
    if summary.partitions == 0 || random_bool(0.3) {
        return None;
    }
    // Faults can outdate the proposal meanwhile.
    sleep_ms(random_range(0..1_000)).await;
    let name = Some(format!("{NAME_PREFIX}balance"));
    admin.approve(Approval { name, ..Approval::new(summary.number, limits) }).await.ok()?;
    history.lock().coverage.count(Path::PlannedMoveApproved);
    Some(())
}

/// Lets every plan of the administrator run at the default pace.
pub async fn resume_all(admin: &Admin, image: &Image) {
    let names: Vec<String> =
        image.unfinished_plans().filter(|plan| is_own(plan)).map(|plan| plan.name.clone()).collect();
    for name in names {
        for action in [MovePlanAction::SetLimits(MoveLimits::default()), MovePlanAction::Resume] {
            _ = admin.alter_move_plan(&name, action).await;
        }
    }
}

fn random_moves(image: &Image) -> Vec<PlannedMove> {
    let mut brokers = broker_ids(image);
    let partitions = image
        .topics()
        .values()
        .flat_map(|topic| (0..topic.partitions.len() as i32).map(move |index| (topic, index)));
    let moves = partitions.filter(|_| random_bool(0.6)).filter_map(|(topic, partition)| {
        brokers.shuffle(&mut rng());
        Some(PlannedMove { topic: topic.name.to_string(), partition, replicas: brokers.get(..3)?.to_vec() })
    });
    moves.collect()
}
