//! The SCRAM credentials of users (KIP-554).

use super::{Admin, check_error, text};
use crate::error::{ApiError, ClientError};
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::describe_user_scram_credentials_response::CredentialInfo;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use ottla_security::sasl::Password;
use ottla_security::sasl::scram::SaltedPassword;
use ottla_types::ErrorCode;
use ottla_types::scram::{DEFAULT_ITERATIONS, ScramMechanism};
use std::collections::BTreeMap;

/// The part of a credential that a broker discloses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScramCredentialInfo {
    pub mechanism: ScramMechanism,
    pub iterations: u32,
}

/// Sets or deletes a user's credential for one mechanism.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScramChange {
    pub user: String,
    pub mechanism: ScramMechanism,
    /// `None` deletes the credential.
    pub password: Option<Password>,
    pub iterations: u32,
}

impl ScramChange {
    pub fn set(user: impl Into<String>, mechanism: ScramMechanism, password: Password) -> Self {
        Self { password: Some(password), ..Self::delete(user, mechanism) }
    }

    pub fn delete(user: impl Into<String>, mechanism: ScramMechanism) -> Self {
        Self { user: user.into(), mechanism, password: None, iterations: DEFAULT_ITERATIONS }
    }
}

impl Admin {
    /// Describes the named users, or all users if `users` is empty. Users without a credential are left out.
    pub async fn describe_scram_users(
        &self,
        users: &[&str],
    ) -> Result<BTreeMap<String, Vec<ScramCredentialInfo>>, ClientError> {
        let names = users.iter().map(|user| UserName::default().with_name(text(user)));
        let request = DescribeUserScramCredentialsRequest::default().with_users(Some(names.collect()));
        let response = self.client.any().await?.send(request).await?;
        let refused = |error| ClientError::refused("cannot describe users", error);
        check_error(response.error_code, response.error_message.as_ref()).map_err(refused)?;
        let found =
            response.results.iter().filter(|user| user.error_code != ErrorCode::ResourceNotFound.code());
        let described = found.map(|user| {
            check_error(user.error_code, user.error_message.as_ref()).map_err(refused)?;
            Ok((user.user.to_string(), user.credential_infos.iter().filter_map(info).collect()))
        });
        described.collect()
    }

    /// Applies the changes and returns a result for each user. Brokers accept one change per user and request.
    ///
    /// Passwords are hashed on a blocking thread, for a few milliseconds each, and are not sent.
    pub async fn alter_scram_credentials(
        &self,
        changes: Vec<ScramChange>,
    ) -> Result<Vec<(String, Result<(), ApiError>)>, ClientError> {
        let request = ottla_runtime::spawn_blocking(move || alter_request(&changes))
            .await
            .map_err(|error| ClientError::Misuse(format!("cannot hash the passwords: {error}")))?;
        let response = self
            .send_to_controller(request, |response| {
                response.results.first().map_or(0, |user| user.error_code)
            })
            .await?;
        let results = response.results.iter();
        Ok(results
            .map(|user| (user.user.to_string(), check_error(user.error_code, user.error_message.as_ref())))
            .collect())
    }
}

fn info(credential: &CredentialInfo) -> Option<ScramCredentialInfo> {
    let mechanism = ScramMechanism::from_id(credential.mechanism.into())?;
    Some(ScramCredentialInfo { mechanism, iterations: credential.iterations.try_into().ok()? })
}

fn alter_request(changes: &[ScramChange]) -> AlterUserScramCredentialsRequest {
    let mut request = AlterUserScramCredentialsRequest::default();
    for change in changes {
        let (name, mechanism) = (text(&change.user), change.mechanism.id());
        let Some(password) = &change.password else {
            request
                .deletions
                .push(ScramCredentialDeletion::default().with_name(name).with_mechanism(mechanism));
            continue;
        };
        let salted = SaltedPassword::new(change.mechanism, password, change.iterations);
        let upsertion = ScramCredentialUpsertion::default()
            .with_name(name)
            .with_mechanism(mechanism)
            .with_iterations(change.iterations.try_into().unwrap_or(i32::MAX))
            .with_salt(salted.salt.into())
            .with_salted_password(salted.hash.into());
        request.upsertions.push(upsertion);
    }
    request
}
