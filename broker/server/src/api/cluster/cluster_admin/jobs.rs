//! Authorizes and audits the requests for single jobs of a queue.

use crate::api::Context;
use ottla_protocol::cluster_admin::AdminResponse;
use ottla_types::ApiError;
use ottla_types::acl::{Operation, Resource};
use ottla_types::jobs::{JobState, JobsPage, JobsRequest, Verb};

pub(super) async fn handle(context: &Context, request: JobsRequest) -> AdminResponse {
    manage(context, request).await.map_or_else(super::refused, |page| AdminResponse::Jobs(Box::new(page)))
}

async fn manage(context: &Context, request: JobsRequest) -> Result<JobsPage, ApiError> {
    let (operation, action) = match (request.verb, request.state) {
        (Verb::List, _) => (Operation::Describe, "list jobs"),
        (Verb::Retry, JobState::Dead) => (Operation::Read, "retry dead jobs"),
        (Verb::Retry, _) => (Operation::Read, "run delayed jobs"),
        (Verb::Discard, JobState::Dead) => (Operation::Delete, "discard dead jobs"),
        (Verb::Discard, _) => (Operation::Delete, "cancel jobs"),
        (Verb::Purge, _) => (Operation::Delete, "purge queue"),
    };
    let JobsRequest { group, at, .. } = &request;
    let lacks =
        |code, what: String| ApiError::new(code, format!("{} lacks {what}", context.connection.principal()));
    context
        .authorize(operation, Resource::group(group))
        .map_err(|code| lacks(code, format!("the {operation} permission on the group")))?;
    // Even a count tells which keys and headers the records have.
    context
        .authorize(Operation::Read, Resource::topic(&at.topic))
        .map_err(|code| lacks(code, format!("the Read permission on topic {}", at.topic)))?;
    if !request.is_change() {
        return context.broker.queues.manage(request).await;
    }
    let subject = subject(&request);
    let audit = context.begin_audit_of(action, || subject.clone());
    let page = context.broker.queues.manage(request).await?;
    let jobs = page.tally.total();
    audit.conclude(false);
    if page.tally != Default::default() {
        context.audit_change(action, &format!("{jobs} of {subject}"));
    }
    Ok(page)
}

/// Keys and the values of headers are the content of records, and stay out of the log.
fn subject(request: &JobsRequest) -> String {
    let JobsRequest { group, at, selection, .. } = request;
    let mut conditions: Vec<_> = selection.ids.iter().map(ToString::to_string).collect();
    conditions.extend(selection.key.as_ref().map(|_| "by key".to_owned()));
    conditions.extend((!selection.headers.is_empty()).then(|| "by headers".to_owned()));
    let chosen = if conditions.is_empty() { "all".to_owned() } else { conditions.join(", ") };
    format!("{group} in {at}: {chosen}")
}
