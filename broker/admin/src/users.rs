//! Sets and deletes the SCRAM credentials of one user.

use ottla_client::{Admin, ClientError, Password, ScramChange};
use ottla_types::scram::{DEFAULT_ITERATIONS, ScramMechanism};

/// Without `iterations`, each credential keeps its present number.
pub async fn set_password(
    admin: &Admin,
    user: &str,
    password: &Password,
    mechanisms: &[ScramMechanism],
    iterations: Option<u32>,
) -> Result<(), ClientError> {
    let present: Vec<_> = admin.describe_scram_users(&[user]).await?.into_values().flatten().collect();
    for &mechanism in mechanisms {
        let before = present.iter().find(|info| info.mechanism == mechanism).map(|info| info.iterations);
        let iterations = iterations.or(before).unwrap_or(DEFAULT_ITERATIONS);
        apply(admin, ScramChange { iterations, ..ScramChange::set(user, mechanism, password.clone()) })
            .await?;
    }
    Ok(())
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
