//! DescribeUserScramCredentials (key 50, KIP-554): the mechanisms and iterations of users, without secrets.

use crate::api::Context;
use crate::api::errors::WithResult;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};
use ottla_metadata::Image;
use ottla_node::network::Response;
use ottla_protocol::StrBytes;
use ottla_protocol::list_response::Entries;
use ottla_types::{ApiError, ErrorCode};
use std::collections::BTreeMap;

/// Describes all users if the request names none.
pub fn handle(context: &Context, request: &DescribeUserScramCredentialsRequest) -> Response {
    let image = context.image();
    let mut mentions: BTreeMap<&str, usize> = BTreeMap::new();
    for user in request.users.iter().flatten() {
        *mentions.entry(&user.name).or_default() += 1;
    }
    if mentions.is_empty() {
        mentions.extend(image.scram_users().keys().map(|user| (&**user, 1)));
    }
    let mut results = Entries::new(context.version);
    for (user, mentions) in mentions {
        let result = describe(&image, user, mentions);
        context.count_error(result.error_code);
        results.push(&result);
    }
    context.reply_with_list(DescribeUserScramCredentialsResponse::default().with_error_message(None), results)
}

fn describe(image: &Image, user: &str, mentions: usize) -> DescribeUserScramCredentialsResult {
    let result = DescribeUserScramCredentialsResult::default()
        .with_user(StrBytes::from_string(user.to_owned()))
        .with_error_message(None);
    match image.scram_users().get(user) {
        _ if mentions > 1 => result.with_result(Err(ApiError::new(
            ErrorCode::DuplicateResource,
            format!("Cannot describe SCRAM credentials for the same user twice in a single request: {user}"),
        ))),
        None => result.with_result(Err(ApiError::new(
            ErrorCode::ResourceNotFound,
            format!("Attempt to describe a user credential that does not exist: {user}"),
        ))),
        Some(credentials) => {
            let infos = credentials.iter().map(|(mechanism, credential)| {
                CredentialInfo::default()
                    .with_mechanism(mechanism.id())
                    .with_iterations(credential.iterations as i32)
            });
            result.with_credential_infos(infos.collect())
        }
    }
}
