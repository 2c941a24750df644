//! Submits and steers move plans, which then run during the faults and the administrator's other changes.

use ottla_client::{Admin, MoveLimits, MovePlanAction, NewMovePlan, PlannedMove};
use ottla_core::metadata::Image;
use rand::seq::{IteratorRandom, SliceRandom};
use rand::{random_bool, random_range, rng};

/// Alters an unfinished plan, or submits one that may replace or overlap another.
pub async fn submit_or_alter(admin: &Admin, image: &Image) {
    let limits = MoveLimits {
        max_moves: Some(random_range(1..5)),
        bytes_per_second: random_bool(0.7).then(|| random_range(1_000..30_000)),
    };
    let existing = image.unfinished_plans().choose(&mut rng()).filter(|_| random_bool(0.6));
    if let Some(plan) = existing {
        let action = match random_range(0..5) {
            0 => MovePlanAction::Pause,
            1 => MovePlanAction::Cancel,
            2 => MovePlanAction::SetLimits(limits),
            _ => MovePlanAction::Resume,
        };
        _ = admin.alter_move_plan(&plan.name, action).await;
    } else {
        let name = format!("simulation/{}", random_range(0..2));
        let plan = NewMovePlan { name, reason: String::new(), moves: random_moves(image), limits };
        _ = admin.submit_move_plan(plan).await;
    }
}

/// Lets every plan run at the default pace.
pub async fn resume_all(admin: &Admin, image: &Image) {
    let names: Vec<String> = image.unfinished_plans().map(|plan| plan.name.clone()).collect();
    for name in names {
        for action in [MovePlanAction::SetLimits(MoveLimits::default()), MovePlanAction::Resume] {
            _ = admin.alter_move_plan(&name, action).await;
        }
    }
}

fn random_moves(image: &Image) -> Vec<PlannedMove> {
    let mut brokers: Vec<i32> = image.brokers().keys().map(|broker| broker.0).collect();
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
