//! Creates the first SCRAM users, which no client could do without logging in (compare KIP-900).

use ottla_controller::{Reply, Request, ScramAlteration};
use ottla_node::metadata::Metadata;
use ottla_security::sasl::{Password, scram};
use ottla_types::scram::ScramMechanism;
use ottla_types::security::AUDIT_TARGET;
use ottla_types::{ApiError, ErrorCode};
use std::collections::BTreeMap;

/// Does nothing if the cluster has ever had a SCRAM user, so later changes are not undone. The metadata
/// must be current. A failure is only logged, because the next start tries again.
pub async fn create(users: &BTreeMap<String, Password>, metadata: &Metadata) {
    if users.is_empty() || metadata.image().has_had_scram_users() {
        return;
    }
    for mechanism in ScramMechanism::ALL {
        match store(users.clone(), mechanism, metadata).await {
            Ok(()) => {
                let users = users.keys().map(String::as_str).collect::<Vec<_>>().join(",");
                tracing::info!(target: AUDIT_TARGET, action = "create bootstrap users", users, "created the {mechanism} credentials of the bootstrap users");
            }
            Err(error) => {
                tracing::error!(%error, "cannot create the users of ottla.scram.bootstrap.users.file")
            }
        }
    }
}

async fn store(
    users: BTreeMap<String, Password>,
    mechanism: ScramMechanism,
    metadata: &Metadata,
) -> Result<(), ApiError> {
    let hash = move |(user, password)| ScramAlteration {
        user,
        mechanism: mechanism.id(),
        credential: Some(scram::credential(mechanism, &password)),
    };
    let hashed = ottla_runtime::spawn_blocking(move || users.into_iter().map(hash).collect()).await;
    let alterations = hashed.map_err(|_| ErrorCode::UnknownServerError)?;
    match metadata.submit(Request::AlterScramCredentials(alterations)).await? {
        Reply::AlterScramCredentials(results) => results.into_iter().try_for_each(|(_, result)| result),
        _ => Err(ErrorCode::UnknownServerError.into()),
    }
}
