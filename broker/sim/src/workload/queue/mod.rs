//! A share group that consumes one topic. Each member heartbeats, and has a fetcher for each broker.

mod conduct;
mod fetcher;
mod manager;
mod observer;
mod requests;

pub use requests::GROUP;

use super::session::{CoordinatorType, DEAD_LETTER_TOPIC, Session, Target, check, disconnected, sleep_ms};
use crate::invariants::queues::{BACKOFF_MS, DELIVERY_LIMIT, LOCK_MS};
use crate::scenario::{Scenario, is_before_recovery};
use crate::system::{OnOnlyThread, now_ms};
use fetcher::{Fetcher, Routes};
use kafka_protocol::messages::ShareGroupHeartbeatRequest;
use kafka_protocol::protocol::StrBytes;
use observer::Observer;
use ottla_types::share::{JOB_RULES, KEY_ORDER, MAX_IN_FLIGHT, PREFETCH, TOPICS};
use ottla_types::{BrokerId, ErrorCode, random_uuid};
use rand::random_bool;
use tokio::task::JoinSet;

const MEMBERS: usize = 5;
const MANAGERS: usize = 2;
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// The settings that the group must have before its first fetch.
pub fn settings(scenario: &Scenario) -> Vec<(&'static str, String)> {
    let mut settings = vec![
        ("share.auto.offset.reset", "earliest".to_owned()),
        ("share.isolation.level", "read_committed".to_owned()),
        ("share.record.lock.duration.ms", LOCK_MS.to_string()),
        ("share.delivery.count.limit", DELIVERY_LIMIT.to_string()),
        ("share.partition.max.record.locks", "100".to_owned()),
        ("ottla.share.retry.backoff.ms", BACKOFF_MS.to_string()),
        ("errors.deadletterqueue.topic.name", DEAD_LETTER_TOPIC.to_owned()),
        ("errors.deadletterqueue.copy.record.enable", "true".to_owned()),
    ];
    if let Some(jobs) = &scenario.jobs {
        settings.extend([
            (TOPICS, scenario.queue_topic().to_owned()),
            (JOB_RULES, "true".to_owned()),
            (PREFETCH, jobs.prefetch.to_string()),
            (KEY_ORDER, jobs.is_ordered.to_string()),
        ]);
        settings.extend(jobs.max_in_flight.map(|limit| (MAX_IN_FLIGHT, limit.to_string())));
    }
    settings
}

/// Starts the members. Every record that is produced afterwards is a job.
pub async fn start(session: &Session, scenario: &Scenario) {
    if let Some(jobs) = scenario.jobs.clone() {
        let observer = Observer { scenario: scenario.clone(), jobs, history: session.history.clone() };
        let first = observer.clone();
        OnOnlyThread(Box::pin(async move { first.await_subscription().await })).await;
        if scenario.has_managed_jobs() {
            for _ in 0..MANAGERS {
                tokio::spawn(OnOnlyThread(Box::pin(manager::run(scenario.clone(), session.history.clone()))));
            }
        } else {
            tokio::spawn(observer.clone().watch_idleness());
            tokio::spawn(OnOnlyThread(Box::pin(observer.watch_counts())));
        }
    }
    for _ in 0..MEMBERS {
        tokio::spawn(run_members(session.fork(), scenario.clone()));
    }
}

/// Runs one member after another.
async fn run_members(session: Session, scenario: Scenario) {
    loop {
        while scenario.are_workers_absent() {
            sleep_ms(100).await;
        }
        let id: StrBytes = random_uuid().to_string().into();
        session.history.lock().workers.start(&id);
        let topic = scenario.queue_topic();
        let member = Member {
            id: id.clone(),
            topic,
            epoch: JOIN_EPOCH,
            assigned: Vec::new(),
            session: session.fork(),
        };
        member.run(&scenario).await;
        session.history.lock().workers.stop(&id);
    }
}

struct Member {
    id: StrBytes,
    topic: &'static str,
    epoch: i32,
    assigned: Vec<Target>,
    session: Session,
}

impl Member {
    /// Runs until the member leaves or crashes.
    async fn run(mut self, scenario: &Scenario) {
        let (routes, history) = (Routes::default(), &self.session.history);
        let _fetchers: JoinSet<()> = (1..=scenario.shape.brokers)
            .map(|broker| {
                Fetcher::new(self.id.clone(), BrokerId(broker), scenario, routes.clone(), history.clone())
                    .run()
            })
            .collect();
        while !(scenario.are_workers_absent() || is_before_recovery() && random_bool(0.01)) {
            let began_ms = now_ms();
            let result = self.heartbeat().await;
            let is_answered =
                matches!(result, Ok(()) | Err(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch));
            self.session.record_group_attempt(GROUP, began_ms, is_answered);
            match result {
                Ok(()) => {}
                Err(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => self.epoch = JOIN_EPOCH,
                Err(_) => self.session.forget_coordinator(CoordinatorType::Group),
            }
            self.find_leaders(&routes).await;
            sleep_ms(300).await;
        }
        if random_bool(0.5) {
            self.epoch = LEAVE_EPOCH;
            let _ = self.heartbeat().await;
        }
    }

    async fn heartbeat(&mut self) -> Result<(), ErrorCode> {
        let group = StrBytes::from_static_str(GROUP);
        let coordinator = self.session.coordinator(CoordinatorType::Group, &group).await;
        let coordinator = coordinator.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let targets = || Target::named(&self.session.history.lock().image, self.topic);
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(group.into())
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_subscribed_topic_names((self.epoch == JOIN_EPOCH).then(|| vec![targets().remove(0).topic]));
        let response = coordinator.send(request).await.map_err(disconnected)?;
        tracing::debug!(member = self.id.as_str(), ?response, "share heartbeat");
        check(response.error_code)?;
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let partitions = assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions);
            self.assigned = partitions.map(|partition| targets().remove(partition as usize)).collect();
        }
        Ok(())
    }

    /// Members refresh their metadata at different times, so a former leader and its successor both have some.
    async fn find_leaders(&mut self, routes: &Routes) {
        routes.lock().retain(|id, _| self.assigned.iter().any(|target| target.id == *id));
        for target in &self.assigned {
            let is_due = !routes.lock().contains_key(&target.id) || random_bool(0.4);
            if is_due && let Some(leader) = self.session.find_leader(target).await {
                routes.lock().insert(target.id, BrokerId(leader));
            }
        }
    }
}
