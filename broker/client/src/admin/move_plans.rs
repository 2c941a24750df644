//! Move plans: reassignments that the controller stores, throttles and executes.

use super::Admin;
use super::control::unexpected;
use crate::error::ClientError;
use ottla_protocol::cluster_admin::{AdminRequest, AdminResponse};
use ottla_types::move_plan::{MovePlanAction, MovePlanStatus, NewMovePlan};

impl Admin {
    /// Lists the unfinished and the latest finished plans, oldest first.
    pub async fn move_plans(&self) -> Result<Vec<MovePlanStatus>, ClientError> {
        let what = "the move plans";
        match self.control(what, &AdminRequest::DescribeMovePlans {}).await? {
            AdminResponse::MovePlans { plans } => Ok(plans),
            other => Err(unexpected(what, &other)),
        }
    }

    /// Starts a plan. It replaces any plan of the same name, and inherits that plan's moves in flight.
    pub async fn submit_move_plan(&self, plan: NewMovePlan) -> Result<MovePlanStatus, ClientError> {
        self.change_plan(&format!("plan {}", plan.name), &AdminRequest::SubmitMovePlan(plan)).await
    }

    /// Pauses, resumes, cancels or limits a plan. A finished plan is left as it is.
    pub async fn alter_move_plan(
        &self,
        name: &str,
        action: MovePlanAction,
    ) -> Result<MovePlanStatus, ClientError> {
        let request = AdminRequest::AlterMovePlan { name: name.to_owned(), action };
        self.change_plan(&format!("plan {name}"), &request).await
    }

    pub(super) async fn change_plan(
        &self,
        what: &str,
        request: &AdminRequest,
    ) -> Result<MovePlanStatus, ClientError> {
        match self.control(what, request).await? {
            AdminResponse::MovePlan(status) => Ok(status),
            other => Err(unexpected(what, &other)),
        }
    }
}
