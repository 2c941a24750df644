//! Keeps a member in its share group from a background task, and publishes its assignment.

use crate::admin::{Admin, check_error, text};
use crate::client::{Backoff, Client};
use crate::connection::Connection;
use crate::error::{ApiError, ClientError};
use kafka_protocol::messages::{GroupId, ShareGroupHeartbeatRequest, TopicName};
use ottla_protocol::StrBytes;
use ottla_types::{ErrorCode, TopicId, TopicIdPartition, random_uuid};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
const MIN_INTERVAL_MS: i32 = 10;
const ASSIGNMENT_WAIT: Duration = Duration::from_secs(10);

/// The assigned partitions, or the error that ended the membership.
type Assignment = Result<BTreeSet<TopicIdPartition>, ClientError>;

#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) group: StrBytes,
    pub(super) id: StrBytes,
}

impl Member {
    pub(super) fn refused(&self, error: ApiError) -> ClientError {
        ClientError::refused(format!("share group {:?}", self.group.as_str()), error)
    }
}

/// The task leaves the group when this is dropped.
#[derive(Debug)]
pub(super) struct Membership {
    pub(super) member: Member,
    assignment: watch::Receiver<Assignment>,
    task: JoinHandle<()>,
}

impl Membership {
    pub(super) async fn join(client: &Client, group: &str, topics: &[String]) -> Result<Self, ClientError> {
        let member = Member { group: text(group), id: text(&random_uuid().to_string()) };
        let (sender, assignment) = watch::channel(Ok(BTreeSet::new()));
        let mut heartbeats = Heartbeats {
            admin: Admin::new(client.clone()),
            member: member.clone(),
            topics: topics.iter().map(|topic| TopicName(text(topic))).collect(),
            member_epoch: JOIN_EPOCH,
            coordinator: None,
            assignment: sender,
        };
        let interval = heartbeats.send_with_retries().await?;
        Ok(Self { member, assignment, task: tokio::spawn(heartbeats.run(interval)) })
    }

    pub(super) async fn until_assigned(&self) {
        let mut assignment = self.assignment.clone();
        let assigned = assignment.wait_for(|it| !it.as_ref().is_ok_and(BTreeSet::is_empty));
        let _ = timeout(ASSIGNMENT_WAIT, assigned).await;
    }

    pub(super) fn has_changed(&self) -> bool {
        self.assignment.has_changed().unwrap_or(true)
    }

    pub(super) fn assignment(&mut self) -> Assignment {
        self.assignment.borrow_and_update().clone()
    }

    pub(super) async fn leave(self) {
        drop(self.assignment);
        let _ = self.task.await;
    }
}

struct Heartbeats {
    admin: Admin,
    member: Member,
    topics: Vec<TopicName>,
    member_epoch: i32,
    /// `None` unless the last heartbeat succeeded.
    coordinator: Option<Connection>,
    assignment: watch::Sender<Assignment>,
}

impl Heartbeats {
    async fn run(mut self, interval: Duration) {
        let assignment = self.assignment.clone();
        tokio::select! {
            error = self.repeat(interval) => assignment.send_modify(|it| *it = Err(error)),
            () = assignment.closed() => {}
        }
        self.member_epoch = LEAVE_EPOCH;
        // If this fails, the session timeout removes the member.
        let _ = self.send_with_retries().await;
    }

    async fn repeat(&mut self, mut interval: Duration) -> ClientError {
        loop {
            sleep(interval).await;
            match self.send_with_retries().await {
                Ok(next) => interval = next,
                Err(error) if error.is_retriable() => {}
                Err(error) => return error,
            }
        }
    }

    async fn send_with_retries(&mut self) -> Result<Duration, ClientError> {
        let deadline = Instant::now() + self.admin.client().options().retry_timeout;
        let mut backoff = Backoff::default();
        loop {
            match self.send().await {
                Err(error) if self.member_epoch > JOIN_EPOCH && is_fenced(&error) => {
                    self.member_epoch = JOIN_EPOCH
                }
                Err(error) if error.is_retriable() && Instant::now() < deadline => {
                    self.admin.prepare_retry(error, &mut backoff, deadline).await;
                }
                done => return done,
            }
        }
    }

    /// Returns the time until the next heartbeat.
    async fn send(&mut self) -> Result<Duration, ClientError> {
        // A heartbeat with the subscription is answered with the assignment, which a lost response may have held.
        let (coordinator, topics) = match self.coordinator.take() {
            Some(known) => (known, None),
            None => (self.admin.connect_to_coordinator(&self.member.group).await?, Some(self.topics.clone())),
        };
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(self.member.group.clone()))
            .with_member_id(self.member.id.clone())
            .with_member_epoch(self.member_epoch)
            .with_subscribed_topic_names(topics);
        let response =
            self.admin.client().unless_silent(coordinator.address(), coordinator.send(request)).await?;
        check_error(response.error_code, response.error_message.as_ref())
            .map_err(|error| self.member.refused(error))?;
        (self.coordinator, self.member_epoch) = (Some(coordinator), response.member_epoch);
        if let Some(assignment) = response.assignment {
            let ids = assignment.topic_partitions.into_iter().flat_map(|topic| {
                let topic_id = TopicId(topic.topic_id);
                topic.partitions.into_iter().map(move |partition| TopicIdPartition { topic_id, partition })
            });
            self.assignment.send_modify(|it| *it = Ok(ids.collect()));
        }
        Ok(Duration::from_millis(response.heartbeat_interval_ms.max(MIN_INTERVAL_MS).unsigned_abs().into()))
    }
}

fn is_fenced(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch | ErrorCode::GroupIdNotFound)
    )
}
