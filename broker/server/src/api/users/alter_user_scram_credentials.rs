//! AlterUserScramCredentials (key 51, KIP-554): sets and deletes the SCRAM credentials of users.

use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};
use ottla_controller::{Reply, Request, ScramAlteration};
use ottla_protocol::StrBytes;
use ottla_security::sasl::scram::{self, SaltedPassword};
use ottla_security::sasl::{Login, Mechanism};
use ottla_types::scram::{ITERATIONS, ScramCredential, ScramMechanism};
use ottla_types::{ApiError, ErrorCode, limits};
use std::collections::BTreeSet;

type Results = Vec<(String, Result<(), ApiError>)>;

/// Responds once this broker authenticates with the new credentials.
pub async fn handle(
    context: &Context,
    request: &AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    alter(context, request).await.map_or_else(|error| refuse(request, &error), build_response)
}

fn build_response(results: Results) -> AlterUserScramCredentialsResponse {
    let results = results.into_iter().map(|(user, result)| {
        AlterUserScramCredentialsResult::default()
            .with_user(StrBytes::from_string(user))
            .with_error_message(None)
            .with_result(result)
    });
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

async fn alter(context: &Context, request: &AlterUserScramCredentialsRequest) -> Result<Results, ApiError> {
    let limit = limits::SCRAM_ALTERATIONS_PER_REQUEST;
    if request.deletions.len() + request.upsertions.len() > limit {
        let message = format!("A request can alter at most {limit} credentials");
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    protect_broker_login(context, request).await?;
    let deletions = request.deletions.iter().map(|deletion| ScramAlteration {
        user: deletion.name.to_string(),
        mechanism: deletion.mechanism,
        credential: None,
    });
    let upsertions = request.upsertions.iter().map(|upsertion| ScramAlteration {
        user: upsertion.name.to_string(),
        mechanism: upsertion.mechanism,
        credential: Some(credential(upsertion).unwrap_or_default()),
    });
    match context.submit(Request::AlterScramCredentials(deletions.chain(upsertions).collect())).await? {
        Reply::AlterScramCredentials(results) => Ok(results),
        _ => Err(ErrorCode::UnknownServerError.into()),
    }
}

/// Another password for the brokers' own user would end the quorum, without which it cannot be changed back.
async fn protect_broker_login(
    context: &Context,
    request: &AlterUserScramCredentialsRequest,
) -> Result<(), ApiError> {
    let config = &context.broker.config;
    // The controller refuses a repeated user and other numbers of iterations.
    for login in [&config.sasl.inter_broker_login, &config.sasl.controller_login] {
        if let Some(Login { mechanism: Mechanism::Scram(_), user, password }) = login.clone()
            && !config.quorum.is_empty()
            && let Some(upsertion) = request.upsertions.iter().find(|it| *it.name == *user)
            && let Some(mechanism) = ScramMechanism::from_id(upsertion.mechanism.into())
            && let Some(new) = credential(upsertion).filter(|it| ITERATIONS.contains(&it.iterations))
            && !ottla_runtime::spawn_blocking(move || scram::matches(mechanism, &new, &password))
                .await
                .unwrap_or(false)
        {
            let message =
                format!("The brokers log in as {user} with another password; move them to a new user first");
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
    }
    Ok(())
}

/// Derives the stored keys here, so that the salted password is not forwarded. The controller rejects the
/// empty credential that stands in for `None`.
fn credential(upsertion: &ScramCredentialUpsertion) -> Option<ScramCredential> {
    let salted = SaltedPassword {
        mechanism: ScramMechanism::from_id(upsertion.mechanism.into())?,
        salt: upsertion.salt.to_vec(),
        iterations: upsertion.iterations.try_into().ok()?,
        hash: upsertion.salted_password.to_vec(),
    };
    (!salted.hash.is_empty()).then(|| salted.credential())
}

pub fn refuse(
    request: &AlterUserScramCredentialsRequest,
    error: &ApiError,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.iter().map(|deletion| deletion.name.as_str());
    let users: BTreeSet<_> =
        deleted.chain(request.upsertions.iter().map(|upsertion| &*upsertion.name)).collect();
    build_response(users.into_iter().map(|user| (user.to_owned(), Err(error.clone()))).collect())
}
