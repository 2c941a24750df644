//! A member of a consumer group, with the classic protocol and eager rebalancing.
//!
//! That protocol reaches every broker, and joins a group without changing its type. The caller reads the assigned
//! partitions with a [`crate::Consumer`], and sends a heartbeat every [`Membership::HEARTBEAT_INTERVAL`].

mod assignment;

use crate::admin::groups::{assignment as decode_assignment, commit, fetch_offsets};
use crate::admin::{Admin, text};
use crate::client::{Backoff, Client};
use crate::connection::Connection;
use crate::error::{ApiError, ClientError};
use crate::options::{ClientOptions, DelayListener};
use assignment::PartitionCounts;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, OffsetCommitRequest,
    SyncGroupRequest,
};
use ottla_protocol::{ApiKey, StrBytes};
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const PROTOCOL_TYPE: &str = "consumer";
const SESSION_TIMEOUT: Duration = Duration::from_secs(20);
/// The default of `max.poll.interval.ms`.
const REBALANCE_TIMEOUT: Duration = Duration::from_mins(5);
const METADATA_INTERVAL: Duration = Duration::from_secs(5);
/// From this version on, LeaveGroup has a list of members.
const LEAVE_LIST_VERSION: i16 = 3;

#[derive(Debug)]
pub struct Membership {
    admin: Admin,
    group: String,
    topics: Vec<String>,
    member_id: StrBytes,
    generation_id: i32,
    /// A connection of its own, so that no request waits behind a fetch. `None` unless the last request has ended.
    coordinator: Option<Connection>,
    /// What this member has distributed as the leader, and when it has last found that to be current.
    distributed: Option<(PartitionCounts, Instant)>,
}

impl Membership {
    pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

    #[must_use]
    pub fn new(client: Client, group: &str, topics: &[String]) -> Self {
        Self {
            admin: Admin::new(client),
            group: group.to_owned(),
            topics: topics.to_vec(),
            member_id: StrBytes::default(),
            generation_id: -1,
            coordinator: None,
            distributed: None,
        }
    }

    /// Joins the next generation, and returns the assigned partitions with their committed offsets.
    pub async fn join(&mut self) -> Result<BTreeMap<TopicPartition, Option<i64>>, ClientError> {
        let assigned = loop {
            match self.rebalance().await {
                Err(error) if error.code() == Some(ErrorCode::UnknownMemberId) => {
                    self.member_id = StrBytes::default();
                }
                Err(error) if Self::is_superseded(&error) => {}
                assigned => break assigned?,
            }
        };
        let group = self.group.clone();
        let committed = self.call(async |coordinator| fetch_offsets(coordinator, &group, true).await).await?;
        let with_offset = |at: TopicPartition| {
            let offset = committed.get(&at).map(|committed| committed.offset);
            (at, offset)
        };
        Ok(assigned.into_iter().map(with_offset).collect())
    }

    /// Returns whether the assignment still holds. If not, the caller commits, and joins again.
    pub async fn heartbeat(&mut self) -> Result<bool, ClientError> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group_id())
            .with_member_id(self.member_id.clone())
            .with_generation_id(self.generation_id);
        let check = self.checker();
        match self.call(async |coordinator| check(coordinator.send(request.clone()).await?.error_code)).await
        {
            Ok(()) => Ok(!self.have_partitions_changed().await),
            Err(error) if Self::is_superseded(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Commits the offsets of the next records to read.
    pub async fn commit(&mut self, offsets: &BTreeMap<TopicPartition, i64>) -> Result<(), ClientError> {
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group_id())
            .with_member_id(self.member_id.clone())
            .with_generation_id_or_member_epoch(self.generation_id);
        let check = self.checker();
        self.call(async |coordinator| {
            let offsets = offsets.iter().map(|(at, offset)| (at, *offset, "")).collect();
            check(commit(coordinator, request.clone(), offsets).await?)
        })
        .await
    }

    /// Whether a request has failed because the group has moved on to another generation.
    #[must_use]
    pub fn is_superseded(error: &ClientError) -> bool {
        use ErrorCode::{IllegalGeneration, RebalanceInProgress, UnknownMemberId};
        matches!(error.code(), Some(RebalanceInProgress | IllegalGeneration | UnknownMemberId))
    }

    /// If this fails, the session timeout removes the member.
    pub async fn leave(mut self) {
        if self.member_id.is_empty() {
            return;
        }
        let request = LeaveGroupRequest::default().with_group_id(self.group_id());
        let member_id = self.member_id.clone();
        let leave = async |coordinator: &Connection| {
            let request = if coordinator.version(ApiKey::LeaveGroup, i16::MAX)? >= LEAVE_LIST_VERSION {
                request
                    .clone()
                    .with_members(vec![MemberIdentity::default().with_member_id(member_id.clone())])
            } else {
                request.clone().with_member_id(member_id.clone())
            };
            coordinator.send(request).await
        };
        _ = self.attempt(&leave).await;
    }

    async fn rebalance(&mut self) -> Result<Vec<TopicPartition>, ClientError> {
        let joined = self.join_group().await?;
        self.generation_id = joined.generation_id;
        self.distributed = None;
        let is_leader = joined.leader == self.member_id;
        let assignments = if is_leader { self.distribute(&joined).await? } else { Vec::new() };
        let request = SyncGroupRequest::default()
            .with_group_id(self.group_id())
            .with_member_id(self.member_id.clone())
            .with_generation_id(self.generation_id)
            .with_protocol_type(Some(text(PROTOCOL_TYPE)))
            .with_protocol_name(joined.protocol_name)
            .with_assignments(assignments);
        let check = self.checker();
        let sync = async |coordinator: &Connection| {
            let synced = coordinator.send_with(request.clone(), i16::MAX, REBALANCE_TIMEOUT).await?;
            check(synced.error_code).map(|()| synced.assignment)
        };
        match self.call(sync).await? {
            bytes if bytes.is_empty() => Ok(Vec::new()),
            bytes => decode_assignment(bytes).map_err(assignment::malformed),
        }
    }

    async fn join_group(&mut self) -> Result<JoinGroupResponse, ClientError> {
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text(assignment::ASSIGNOR))
            .with_metadata(assignment::subscription(&self.topics)?);
        let check = self.checker();
        loop {
            let request = JoinGroupRequest::default()
                .with_group_id(self.group_id())
                .with_member_id(self.member_id.clone())
                .with_session_timeout_ms(SESSION_TIMEOUT.as_millis() as i32)
                .with_rebalance_timeout_ms(REBALANCE_TIMEOUT.as_millis() as i32)
                .with_protocol_type(text(PROTOCOL_TYPE))
                .with_protocols(vec![protocol.clone()]);
            let join = async |coordinator: &Connection| {
                let joined = coordinator.send_with(request.clone(), i16::MAX, REBALANCE_TIMEOUT).await?;
                if joined.error_code != ErrorCode::MemberIdRequired.code() {
                    check(joined.error_code)?;
                }
                Ok(joined)
            };
            let joined = self.call(join).await?;
            self.member_id = joined.member_id.clone();
            if joined.error_code == ErrorCode::None.code() {
                return Ok(joined);
            }
        }
    }

    async fn distribute(
        &mut self,
        joined: &JoinGroupResponse,
    ) -> Result<Vec<SyncGroupRequestAssignment>, ClientError> {
        let subscriptions = assignment::subscriptions(&joined.members)?;
        let counts =
            assignment::count_partitions(self.admin.client(), subscriptions.values().flatten()).await?;
        let assignments = assignment::by_range(&subscriptions, &counts);
        self.distributed = Some((counts, Instant::now()));
        assignments.into_iter().map(|(member_id, topics)| assignment::encode(member_id, topics)).collect()
    }

    /// Only the leader's request to join makes a stable group rebalance. A failed lookup is repeated later.
    async fn have_partitions_changed(&mut self) -> bool {
        let due =
            self.distributed.as_mut().filter(|(_, checked_at)| checked_at.elapsed() >= METADATA_INTERVAL);
        let Some((counts, checked_at)) = due else { return false };
        *checked_at = Instant::now();
        let lookup = assignment::count_partitions(self.admin.client(), counts.keys());
        matches!(tokio::time::timeout(METADATA_INTERVAL, lookup).await, Ok(Ok(current)) if current != *counts)
    }

    fn group_id(&self) -> GroupId {
        GroupId(text(&self.group))
    }

    fn checker(&self) -> impl Fn(i16) -> Result<(), ClientError> + use<> {
        let what = format!("group {:?}", self.group);
        move |code| ApiError::check_code(code).map_err(|error| ClientError::refused(&what, error))
    }

    /// Retries while the coordinator moves or loads. The retry timeout counts from the first failure.
    async fn call<T>(
        &mut self,
        request: impl AsyncFn(&Connection) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let mut deadline = None;
        let mut backoff = Backoff::default();
        loop {
            let error = match self.attempt(&request).await {
                Err(error) if error.is_retriable() => error,
                done => return done,
            };
            let retry_timeout = self.admin.client().options().retry_timeout;
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + retry_timeout);
            if Instant::now() >= deadline {
                return Err(error);
            }
            self.admin.prepare_retry(error, &mut backoff, deadline).await;
        }
    }

    async fn attempt<T>(
        &mut self,
        request: &impl AsyncFn(&Connection) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let client = self.admin.client();
        let coordinator = match self.coordinator.take() {
            Some(known) => known,
            None => {
                // A rebalance takes seconds, which is no delay to report.
                let options = ClientOptions { on_delay: DelayListener(None), ..client.options().clone() };
                Connection::open(self.admin.connect_to_coordinator(&self.group).await?.address(), &options)
                    .await?
            }
        };
        let done = client.unless_silent(coordinator.address(), request(&coordinator)).await;
        if !done.as_ref().is_err_and(ClientError::is_retriable) {
            self.coordinator = Some(coordinator);
        }
        done
    }
}
