//! Sets and deletes the SCRAM credentials of one user.

use crate::change::{ChangeError, one_by_one};
use ottla_client::{Admin, ClientError, Password, ScramChange};
use ottla_types::scram::{DEFAULT_ITERATIONS, ScramMechanism};

/// Without `iterations`, each credential keeps its present number.
pub async fn set_password(
    admin: &Admin,
    user: &str,
    password: &Password,
    mechanisms: &[ScramMechanism],
    iterations: Option<u32>,
) -> Result<(), ChangeError> {
    let described = admin.describe_scram_users(&[user]).await.map_err(ChangeError::untouched)?;
    let present: Vec<_> = described.into_values().flatten().collect();
    change_each(admin, mechanisms, |mechanism| {
        let before = present.iter().find(|info| info.mechanism == mechanism).map(|info| info.iterations);
        let iterations = iterations.or(before).unwrap_or(DEFAULT_ITERATIONS);
        ScramChange { iterations, ..ScramChange::set(user, mechanism, password.clone()) }
    })
    .await
}

/// Brokers accept only one change of a user in each request.
pub async fn change_each(
    admin: &Admin,
    mechanisms: &[ScramMechanism],
    change: impl Fn(ScramMechanism) -> ScramChange,
) -> Result<(), ChangeError> {
    let name = |mechanism: &ScramMechanism| format!("the {mechanism} credential");
    one_by_one(mechanisms, name, async |mechanism| apply(admin, change(*mechanism)).await).await
}

pub async fn mechanisms_of(admin: &Admin, user: &str) -> Result<Vec<ScramMechanism>, ClientError> {
    let described = admin.describe_scram_users(&[user]).await?;
    Ok(described.into_values().flatten().map(|info| info.mechanism).collect())
}

pub async fn apply(admin: &Admin, change: ScramChange) -> Result<(), ClientError> {
    let results = admin.alter_scram_credentials(vec![change]).await?;
    results.into_iter().try_for_each(|(user, result)| {
        result.map_err(|error| ClientError::refused(format!("cannot change user {user}"), error))
    })
}
