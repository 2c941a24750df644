//! A sample of each message about move plans.

use super::{Sample, sample};
use ottla_controller::{Reply, Request};
use ottla_types::move_plan::MovePlanState::{Cancelled, Completed, Paused, Running};
use ottla_types::move_plan::{
    MoveLimits, MovePlanAction, MovePlanStatus, MoveWait, NewMovePlan, PlannedMove,
};

pub(super) fn samples() -> Vec<Sample> {
    let limits = MoveLimits { max_moves: Some(2), bytes_per_second: Some(8) };
    let moves = vec![PlannedMove { topic: "t".into(), partition: 4, replicas: vec![2, 1] }];
    let plan = NewMovePlan { name: "p".into(), reason: "why".into(), moves, limits };
    let alter = |action| Request::AlterMovePlan { name: "p".into(), action };
    let status = MovePlanStatus {
        name: "p".into(),
        reason: "why".into(),
        id: 7,
        state: Running,
        limits,
        bytes_per_second: 4,
        total: 11,
        pending: 1,
        moving: 2,
        done: 3,
        skipped: 5,
        wait: Some(MoveWait::Restart { broker: 1 }),
    };
    let waits = [
        MoveWait::BrokerDown { broker: 1 },
        MoveWait::DiskFull { broker: 1 },
        MoveWait::NoLeader,
        MoveWait::OtherMoves,
    ];
    vec![
        sample("request.submit_move_plan", Request::SubmitMovePlan(plan)),
        sample("request.pause_move_plan", alter(MovePlanAction::Pause)),
        sample("request.resume_move_plan", alter(MovePlanAction::Resume)),
        sample("request.cancel_move_plan", alter(MovePlanAction::Cancel)),
        sample("request.limit_move_plan", alter(MovePlanAction::SetLimits(limits))),
        sample("request.describe_move_plans", Request::DescribeMovePlans),
        sample("reply.move_plan", Reply::MovePlan(Ok(status.clone()))),
        sample("reply.move_plans", Reply::MovePlans(Ok(vec![status]))),
        sample("move_plan.states", [Paused, Completed, Cancelled]),
        sample("move_plan.waits", waits),
    ]
}
