//! A sample of each message about balancing.

use super::{BROKER, PARTITION, Sample, error, sample};
use crate::rpc::wire::{CallResult, ControllerCall};
use ottla_controller::Request;
use ottla_controller::balance::{Call, History, Outcome, Report, Traffic, Volumes};
use ottla_types::balance::*;
use ottla_types::move_plan::{MoveLimits, NewMovePlan};

pub(super) fn samples() -> Vec<Sample> {
    let histories = vec![(PARTITION, History::default())];
    let report = Report {
        broker: BROKER,
        weight: 100,
        volumes: Some(Volumes { total_bytes: 9, free_bytes: 8 }),
        sizes: vec![(PARTITION, 7)],
        traffic: Some(vec![(
            PARTITION,
            Traffic { produced: 1, read_from_leader: 2, read_from_followers: 3, is_queue: true },
        )]),
        histories: histories.clone(),
    };
    let effort = Effort { bytes: 5, seconds: 6 };
    let summary = Summary {
        number: 7,
        goal: Goal::Size,
        partitions: 1,
        effort,
        imbalance_percent: Change { before: 9, after: 1 },
    };
    let change = Change { before: 4, after: 3 };
    let replicas = Change { before: vec![1], after: vec![2] };
    let proposal = Proposal {
        summary: summary.clone(),
        brokers: vec![BrokerChange { id: 1, bytes_per_second: change, bytes: change }],
        moves: vec![ProposedMove {
            topic: "t".into(),
            partition: 4,
            replicas,
            bytes: 5,
            relieves: 1,
            relief: 2,
        }],
        obstacle: Some(Obstacle {
            broker: 1,
            lacks_room: true,
            is_unfinished: false,
            topic: Some("t".into()),
        }),
    };
    let status = Status {
        imbalance_percent: Some(9),
        suggestion: Some(summary),
        message: "why".into(),
        remaining: [("p".into(), effort)].into(),
    };
    let queries = [
        Query::Status {},
        Query::Propose { goal: Goal::Load },
        Query::Propose { goal: Goal::Leaders },
        Query::Show { number: 7 },
        Query::Weigh { moves: Vec::new(), purpose: Purpose::Spread {} },
        Query::Weigh { moves: Vec::new(), purpose: Purpose::Drain { brokers: vec![4] } },
    ];
    let answers = [
        Answer::Status(status),
        Answer::Proposal(proposal),
        Answer::Moves(Vec::new()),
        Answer::Unknown("why".into()),
    ];
    let request =
        Request::SubmitProposal { plan: NewMovePlan::default(), expected: vec![(PARTITION, vec![BROKER])] };
    vec![
        sample("balance.report", ControllerCall::Balance(Box::new(Call::Report(report)))),
        sample("balance.queries", queries.map(Call::Query)),
        sample("balance.prepare", Call::Prepare(Approval::new(7, MoveLimits::default()))),
        sample("balance.histories", CallResult::Balance(Box::new(Ok(Outcome::Histories(histories))))),
        sample("balance.answers", answers.map(Outcome::Answer)),
        sample("balance.request", Outcome::Request(Box::new(request))),
        sample("balance.refusal", CallResult::Balance(Box::new(Err(error())))),
    ]
}
