//! Describes and alters the credentials, ACLs and quotas of many users with a few admin requests.

use super::Refusals;
use crate::dependents::concurrently;
use ottla_client::{Admin, ClientError, QuotaChange, ScramChange};
use ottla_operator_core::users::{AccessChanges, AccessView};
use ottla_types::ErrorCode;
use ottla_types::acl::{Acl, AclFilter, Permission};
use ottla_types::quota::QuotaEntity;
use ottla_types::scram::ScramMechanism;
use std::fmt::Display;

pub(super) async fn describe(admin: &Admin, with_keys: bool) -> Result<AccessView, ClientError> {
    let acls = match admin.describe_acls(&AclFilter::default()).await {
        Ok(acls) => Some(acls.into_iter().collect()),
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => None,
        Err(error) => return Err(error),
    };
    let credentials = admin.describe_scram_users(&[]).await?.into_iter();
    let credentials =
        credentials.map(|(user, infos)| (user, infos.iter().map(|info| info.mechanism).collect()));
    let quotas = admin.describe_client_quotas().await?.into_iter().filter_map(|(entity, limits)| {
        let user = entity.user.as_ref()?.as_nullable().filter(|_| entity.client_id.is_none())?;
        Some((user.to_owned(), limits))
    });
    let access_keys = if with_keys { Some(admin.access_keys().await?) } else { None };
    Ok(AccessView { credentials: credentials.collect(), access_keys, acls, quotas: quotas.collect() })
}

/// Takes access away before it grants any, so that a user never has more than under its old or its new spec. An ACL
/// that a wider or narrower one replaces is deleted after that exists, so that running clients keep their access. The
/// remaining steps are skipped for a user for which one is refused.
pub(super) async fn alter(admin: &Admin, changes: Vec<AccessChanges>) -> Result<Refusals, ClientError> {
    let mut batch = Batch { admin, changes, refused: Refusals::new() };
    batch.alter_access_keys(|changes| changes.delete_access_key).await?;
    // A request can hold only one change per user.
    for mechanism in ScramMechanism::ALL {
        let deletion = |it: &AccessChanges| {
            it.delete_credentials.contains(&mechanism).then(|| ScramChange::delete(&it.user, mechanism))
        };
        batch.alter_credentials(deletion).await?;
    }
    batch.create_acls(Permission::Deny).await?;
    batch.create_narrower_acls().await?;
    batch.delete_acls(AccessChanges::revokes).await?;
    batch.alter_quotas().await?;
    batch.create_acls(Permission::Allow).await?;
    batch.delete_acls(|changes, acl| !changes.revokes(acl)).await?;
    let upsertion = |it: &AccessChanges| {
        it.set_credential.clone().map(|(mechanism, password)| ScramChange::set(&it.user, mechanism, password))
    };
    batch.alter_credentials(upsertion).await?;
    batch.alter_access_keys(|changes| changes.set_access_key.is_some()).await?;
    Ok(batch.refused)
}

struct Batch<'a> {
    admin: &'a Admin,
    /// The changes of the users that have not been refused.
    changes: Vec<AccessChanges>,
    refused: Refusals,
}

impl Batch<'_> {
    async fn alter_credentials(
        &mut self,
        change: impl Fn(&AccessChanges) -> Option<ScramChange>,
    ) -> Result<(), ClientError> {
        let changes: Vec<_> = self.changes.iter().filter_map(change).collect();
        if !changes.is_empty() {
            let mut results = self.admin.alter_scram_credentials(changes).await?;
            // A credential that no longer exists need not be deleted.
            results.retain(
                |(_, result)| !matches!(result, Err(error) if error.code == ErrorCode::ResourceNotFound),
            );
            self.record(results);
        }
        Ok(())
    }

    /// Each key takes a request of its own.
    async fn alter_access_keys(&mut self, is_due: fn(&AccessChanges) -> bool) -> Result<(), ClientError> {
        let (mut users, mut requests) = (Vec::new(), Vec::new());
        for changes in self.changes.iter().filter(|changes| is_due(changes)) {
            users.push(changes.user.clone());
            requests.push(self.admin.set_access_key(&changes.user, changes.set_access_key.clone()));
        }
        let results = concurrently(requests).await.into_iter().map(|result| match result {
            Err(error) if error.code().is_none() || error.is_retriable() => Err(error),
            answer => Ok(answer),
        });
        let results: Vec<_> = results.collect::<Result<_, _>>()?;
        self.record(users.into_iter().zip(results));
        Ok(())
    }

    async fn create_acls(&mut self, permission: Permission) -> Result<(), ClientError> {
        let (users, acls) = self.acls(|changes| &changes.create_acls, |_, acl| acl.permission == permission);
        let results = self.admin.create_acls(&acls).await?;
        self.record(users.into_iter().zip(results));
        Ok(())
    }

    /// A refusal must not keep the wider ACL from being deleted, and is recorded when these are created again.
    async fn create_narrower_acls(&self) -> Result<(), ClientError> {
        let (_, acls) = self.acls(|changes| &changes.create_acls, AccessChanges::narrows);
        self.admin.create_acls(&acls).await.map(drop)
    }

    async fn delete_acls(&mut self, is_due: fn(&AccessChanges, &Acl) -> bool) -> Result<(), ClientError> {
        let (users, acls) = self.acls(|changes| &changes.delete_acls, is_due);
        let filters: Vec<_> = acls.into_iter().map(AclFilter::from).collect();
        let results = self.admin.delete_acls(&filters).await?;
        self.record(users.into_iter().zip(results));
        Ok(())
    }

    async fn alter_quotas(&mut self) -> Result<(), ClientError> {
        let changed = self.changes.iter().filter(|changes| !changes.quotas.is_empty());
        let (users, changes): (Vec<_>, Vec<_>) = changed
            .map(|it| {
                (
                    it.user.clone(),
                    QuotaChange { entity: QuotaEntity::user(&it.user), values: it.quotas.clone() },
                )
            })
            .unzip();
        if !changes.is_empty() {
            let results = self.admin.alter_client_quotas(&changes, false).await?;
            self.record(users.into_iter().zip(results));
        }
        Ok(())
    }

    /// The selected ACLs that are due, and the user of each.
    fn acls(
        &self,
        select: fn(&AccessChanges) -> &Vec<Acl>,
        is_due: impl Fn(&AccessChanges, &Acl) -> bool,
    ) -> (Vec<String>, Vec<Acl>) {
        let all =
            self.changes.iter().flat_map(|changes| select(changes).iter().map(move |acl| (changes, acl)));
        all.filter(|(changes, acl)| is_due(changes, acl))
            .map(|(changes, acl)| (changes.user.clone(), acl.clone()))
            .unzip()
    }

    fn record<T, E: Display>(&mut self, results: impl IntoIterator<Item = (String, Result<T, E>)>) {
        let errors = results.into_iter().filter_map(|(user, result)| Some((user, result.err()?.to_string())));
        self.refused.extend(errors);
        self.changes.retain(|changes| !self.refused.contains_key(&changes.user));
    }
}
