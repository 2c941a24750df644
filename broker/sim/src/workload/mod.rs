//! The clients of a run. They use the Kafka protocol over simulated connections.

mod admin;
mod backfill;
mod consumer;
mod group;
pub mod health;
mod maintenance;
pub mod mirror;
mod move_plans;
mod producer;
mod queue;
pub mod restore;
mod session;
mod straggler;
mod transactions;

pub use session::{MAIN_TOPIC, TRIMMED_TOPIC};

use crate::history::SharedHistory;
use crate::invariants::queues;
use crate::scenario::{DEADLINE_MS, Profile, Scenario, WORKLOAD_END_MS, is_before_recovery};
use crate::system::now_ms;
use admin::Administrator;
use consumer::Isolation;
use ottla_types::{BrokerId, Offset, TopicIdPartition};
use rand::{random_bool, random_range};
use session::{COMPACTED_TOPIC, DEAD_LETTER_TOPIC, Session, Target, sleep_ms};
use std::collections::BTreeMap;
use tokio::task::{AbortHandle, JoinSet};

/// Runs until every record is acknowledged, consumed and committed by each group.
pub async fn run(scenario: Scenario, history: SharedHistory) {
    let session = Session::new(scenario.shape.brokers, history.clone());
    let administrator = Administrator::new(scenario.clone(), history.clone());
    let topics = [
        Some((MAIN_TOPIC, scenario.partitions)),
        scenario.retention.map(|_| (TRIMMED_TOPIC, 2)),
        (scenario.has_compaction && !scenario.has_queue).then_some((COMPACTED_TOPIC, 2)),
        scenario.has_queue.then_some((DEAD_LETTER_TOPIC, 2)),
    ];
    // The controller can spread a topic only over the racks that it knows.
    let awaited_brokers =
        if scenario.profile == Profile::Racks { scenario.shape.brokers as usize } else { 0 };
    while history.lock().image.data_brokers().count() < awaited_brokers {
        assert!(now_ms() < DEADLINE_MS, "not all brokers have registered");
        sleep_ms(100).await;
    }
    for (name, partitions) in topics.into_iter().flatten() {
        while history.lock().image.topic_by_name(name).is_none() {
            sleep_ms(300).await;
            administrator.create_topic(name.to_owned(), partitions).await;
        }
    }
    if scenario.has_queue {
        administrator.configure_group(queue::GROUP, queue::settings(&scenario)).await;
        if scenario.has_managed_jobs() {
            administrator.configure_group(queues::BYSTANDER, queue::settings(&scenario)).await;
        }
        queue::start(&session, &scenario).await;
    }
    let administrator = tokio::spawn(administrator.run());
    let groups = if scenario.has_groups { group::start(&session) } else { Vec::new() };
    for broker in (1..=scenario.shape.brokers).filter(|_| scenario.has_groups || scenario.has_transactions) {
        tokio::spawn(straggler::run(session.fork(), BrokerId(broker)));
    }
    let members =
        scenario.has_transactions.then(|| tokio::spawn(transactions::run(session.fork())).abort_handle());

    let mut partitions: BTreeMap<TopicIdPartition, JoinSet<()>> = BTreeMap::new();
    loop {
        let image = history.lock().image.clone();
        // Dropping its set aborts the clients of a deleted partition.
        partitions.retain(|id, _| image.partition(*id).is_some());
        for target in Target::all(&image) {
            let tasks = partitions.entry(target.id).or_insert_with(|| {
                let mut tasks =
                    JoinSet::from_iter([exercise(scenario.clone(), session.fork(), target.clone())]);
                if scenario.tiering.is_some() {
                    tasks.spawn(backfill::run(session.fork(), target.clone(), scenario.has_consumers));
                }
                if let Some(members) = &members {
                    tasks.spawn(read_committed(session.fork(), target, members.clone()));
                }
                tasks
            });
            tasks.try_join_next();
        }
        let unfinished = if members.as_ref().is_some_and(|members| !members.is_finished()) {
            "a transactional member".to_owned()
        } else if let Some((id, _)) = partitions.iter().find(|(_, tasks)| !tasks.is_empty()) {
            format!("the clients of {}", history.lock().name(*id))
        } else if let Some(group) = groups.iter().find(|group| !group.is_caught_up(&mut history.lock())) {
            format!("group {}", group.id)
        } else if scenario.has_queue
            && let Some(queue) = queues::state::unfinished(&history.lock(), scenario.queue_topic())
        {
            queue
        } else if !administrator.is_finished() || now_ms() < WORKLOAD_END_MS {
            "the administrator".to_owned()
        } else {
            return queues::check_finished(&history.lock(), &scenario);
        };
        assert!(now_ms() < DEADLINE_MS - 1_000, "{unfinished} made no progress after the faults");
        sleep_ms(100).await;
    }
}

/// Produces to one partition until the end of the workload, and consumes all of it.
async fn exercise(scenario: Scenario, mut session: Session, target: Target) {
    let mut producers: JoinSet<()> = (0..scenario.producers.len())
        .map(|index| producer::run(scenario.clone(), index, session.fork(), target.clone()))
        .collect();
    let mut position = 0;
    while scenario.has_consumers
        && (!producers.is_empty() || position < session.history.lock().partition(target.id).committed_end())
    {
        if target.is_trimmed() || target.is_compacted() {
            rewind_sometimes(&mut position);
        }
        consumer::fetch(&mut session, &target, &mut position, Isolation::ReadUncommitted, 500).await;
        sleep_ms(random_range(1..100)).await;
        while producers.try_join_next().is_some() {}
    }
    producers.join_all().await;
}

/// Reads one partition until the transactional `members` have finished and all its records are stable.
async fn read_committed(mut session: Session, target: Target, members: AbortHandle) {
    let mut position = 0;
    while !members.is_finished() || position < session.history.lock().partition(target.id).committed_end() {
        rewind_sometimes(&mut position);
        consumer::fetch(&mut session, &target, &mut position, Isolation::ReadCommitted, 500).await;
        sleep_ms(random_range(1..200)).await;
    }
}

/// Reading again exercises older segments, also on new leaders: their transaction indexes, gaps and removal.
fn rewind_sometimes(position: &mut Offset) {
    if is_before_recovery() && random_bool(0.03) {
        *position -= random_range(0..=(*position).min(300));
    }
}
