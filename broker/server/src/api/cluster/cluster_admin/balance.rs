//! Forwards the requests about balancing to the controller's balancer.

use super::{failed, move_plans, refused};
use crate::api::Context;
use ottla_controller::balance::{Call, Outcome};
use ottla_protocol::cluster_admin::AdminResponse;
use ottla_types::ErrorCode;
use ottla_types::balance::{Answer, Query};

pub(super) async fn forward(context: &Context, mut call: Call) -> AdminResponse {
    // A refusal would tell whether a topic exists.
    if let Call::Query(Query::Weigh { moves, .. }) = &mut call {
        moves.retain(|planned| context.may_describe_topic(&planned.topic));
    }
    match context.broker.metadata.call_balancer(call).await {
        Ok(Outcome::Answer(answer)) => AdminResponse::Balance(Box::new(hide_topics(context, answer))),
        Ok(Outcome::Request(request)) => move_plans::forward(context, *request).await,
        Ok(Outcome::Histories(_)) => {
            failed(ErrorCode::UnknownServerError, "unexpected response from the controller".to_owned())
        }
        Err(error) => refused(error),
    }
}

fn hide_topics(context: &Context, mut answer: Answer) -> Answer {
    match &mut answer {
        Answer::Proposal(proposal) => {
            proposal.moves.retain(|proposed| context.may_describe_topic(&proposed.topic));
            if let Some(obstacle) = &mut proposal.obstacle {
                obstacle.topic.take_if(|topic| !context.may_describe_topic(topic));
            }
        }
        Answer::Moves(moves) => moves.retain(|planned| context.may_describe_topic(&planned.topic)),
        Answer::Status(_) | Answer::Unknown(_) => {}
    }
    answer
}
