//! The classic group protocol with eager rebalancing. An assignment has one byte per partition.

use super::{Member, REBALANCE_TIMEOUT_MS, check, disconnected, targets};
use crate::invariants::groups::SESSION_TIMEOUT_MS;
use crate::system::now_ms;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};
use ottla_client::Connection;
use ottla_types::ErrorCode;
use std::ops::Range;
use std::time::Duration;

const REBALANCE_WAIT: Duration = Duration::from_millis(REBALANCE_TIMEOUT_MS as u64);
/// A refusal arrives sooner than this, and the request to a silent coordinator ends later.
const HELD_MS: Range<u64> = 1_000..REBALANCE_TIMEOUT_MS as u64;

impl Member {
    pub(super) async fn heartbeat_classic(&mut self, coordinator: &Connection) -> Result<(), ErrorCode> {
        let partitions = targets(&self.session.history.lock()).len();
        if self.epoch == 0 || partitions != self.known_partitions {
            self.revoke_all();
            self.known_partitions = partitions;
            let began_ms = now_ms();
            let result = self.rebalance(coordinator).await;
            self.was_held_in_rebalance = result.is_err() && HELD_MS.contains(&(now_ms() - began_ms));
            return result;
        }
        let request = HeartbeatRequest::default()
            .with_group_id(self.group.wire_id())
            .with_member_id(self.id.clone())
            .with_generation_id(self.epoch);
        let sent_ms = now_ms();
        check(coordinator.send(request).await.map_err(disconnected)?.error_code)?;
        self.assign(&self.owned_partitions(), sent_ms);
        Ok(())
    }

    async fn rebalance(&mut self, coordinator: &Connection) -> Result<(), ErrorCode> {
        let joined = self.join(coordinator).await?;
        self.sync(coordinator, joined).await
    }

    async fn join(&mut self, coordinator: &Connection) -> Result<JoinGroupResponse, ErrorCode> {
        let request = JoinGroupRequest::default()
            .with_group_id(self.group.wire_id())
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(SESSION_TIMEOUT_MS as i32)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_protocol_type("simulation".into())
            .with_protocols(vec![JoinGroupRequestProtocol::default().with_name("roundrobin".into())]);
        let response =
            coordinator.send_with(request, i16::MAX, REBALANCE_WAIT).await.map_err(disconnected)?;
        if response.error_code == ErrorCode::MemberIdRequired.code() {
            self.id = response.member_id.clone();
        }
        check(response.error_code).map(|()| response)
    }

    async fn sync(&mut self, coordinator: &Connection, joined: JoinGroupResponse) -> Result<(), ErrorCode> {
        let assignments = (0..).zip(&joined.members).map(|(first, member)| {
            let partitions = (first..self.known_partitions as u8).step_by(joined.members.len());
            SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id.clone())
                .with_assignment(partitions.collect())
        });
        let request = SyncGroupRequest::default()
            .with_group_id(self.group.wire_id())
            .with_member_id(self.id.clone())
            .with_generation_id(joined.generation_id)
            .with_protocol_type(joined.protocol_type)
            .with_protocol_name(joined.protocol_name)
            .with_assignments(assignments.collect());
        let sent_ms = now_ms();
        let response =
            coordinator.send_with(request, i16::MAX, REBALANCE_WAIT).await.map_err(disconnected)?;
        check(response.error_code)?;
        self.epoch = joined.generation_id;
        self.assign(&response.assignment.into_iter().map(i32::from).collect::<Vec<_>>(), sent_ms);
        Ok(())
    }

    pub(super) async fn leave_classic(&self, coordinator: &Connection) {
        let members = vec![MemberIdentity::default().with_member_id(self.id.clone())];
        let _ = coordinator
            .send(LeaveGroupRequest::default().with_group_id(self.group.wire_id()).with_members(members))
            .await;
    }
}
