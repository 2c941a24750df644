//! Balancing by load and size.
//!
//! An inner `Err` is the reason why the controller cannot tell yet.

use super::Admin;
use super::control::unexpected;
use crate::error::ClientError;
use ottla_protocol::cluster_admin::{AdminRequest, AdminResponse};
use ottla_types::balance::{Answer, Approval, Goal, Proposal, Purpose, Query, Status};
use ottla_types::move_plan::{MovePlanStatus, PlannedMove};

const WHAT: &str = "balancing";

impl Admin {
    /// Returns the controller's suggestion, and the bytes that the move plans have left.
    pub async fn balance_status(&self) -> Result<Status, ClientError> {
        match self.ask_balancer(Query::Status {}).await? {
            Answer::Status(status) => Ok(status),
            other => Ok(Status { message: reason(other)?, ..Status::default() }),
        }
    }

    /// Asks for the moves that would even out the brokers. The proposal has none if no move would help.
    pub async fn propose(&self, goal: Goal) -> Result<Result<Proposal, String>, ClientError> {
        self.ask_for_proposal(Query::Propose { goal }).await
    }

    /// Returns one of the latest proposals of the active controller.
    pub async fn proposal(&self, number: u32) -> Result<Result<Proposal, String>, ClientError> {
        self.ask_for_proposal(Query::Show { number }).await
    }

    /// Starts the moves of a proposal, except for partitions that have been reassigned since.
    pub async fn approve(&self, approval: Approval) -> Result<MovePlanStatus, ClientError> {
        self.change_plan(&format!("proposal {}", approval.number), &AdminRequest::ApproveProposal(approval))
            .await
    }

    /// Sends [`Query::Weigh`]. Moves that do not fit fail with `POLICY_VIOLATION`.
    pub async fn weigh_moves(
        &self,
        moves: Vec<PlannedMove>,
        purpose: Purpose,
    ) -> Result<Result<Vec<PlannedMove>, String>, ClientError> {
        match self.ask_balancer(Query::Weigh { moves, purpose }).await? {
            Answer::Moves(moves) => Ok(Ok(moves)),
            other => reason(other).map(Err),
        }
    }

    async fn ask_for_proposal(&self, query: Query) -> Result<Result<Proposal, String>, ClientError> {
        match self.ask_balancer(query).await? {
            Answer::Proposal(proposal) => Ok(Ok(proposal)),
            other => reason(other).map(Err),
        }
    }

    async fn ask_balancer(&self, query: Query) -> Result<Answer, ClientError> {
        match self.control(WHAT, &AdminRequest::Balance(query)).await? {
            AdminResponse::Balance(answer) => Ok(*answer),
            other => Err(unexpected(WHAT, &other)),
        }
    }
}

fn reason(answer: Answer) -> Result<String, ClientError> {
    match answer {
        Answer::Unknown(reason) => Ok(reason),
        other => Err(unexpected(WHAT, &AdminResponse::Balance(Box::new(other)))),
    }
}
