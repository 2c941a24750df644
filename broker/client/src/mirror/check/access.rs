//! Checks what applications need besides their topics: groups, ACLs, users and quotas.

use super::Check;
use super::Level::{Blocker, Note, Warning};
use crate::ClientError;
use crate::mirror::fence::first_without_acl;
use crate::mirror::groups::{is_share_group, is_streams_group};
use futures::{StreamExt, stream};
use ottla_types::ErrorCode;
use ottla_types::acl::AclFilter;
use std::collections::BTreeSet;

const CONCURRENT_GROUPS: usize = 16;

impl Check<'_> {
    pub(super) async fn groups(&mut self) {
        let (source, mut selected) = (self.source.admin(), Vec::new());
        for group in self
            .report
            .checked(Blocker, "the source's groups", source.list_groups().await)
            .unwrap_or_default()
        {
            if !self.config.groups.selects(&group.id) {
                self.report.add(Note, "groups that are not selected").push(group.id);
            } else if is_share_group(&group) {
                self.report
                    .add(Warning, "share groups, of which only the start offsets are copied, and no settings")
                    .push(group.id);
            } else {
                if is_streams_group(&group) {
                    self.report
                        .add(Warning, "streams groups, which need group.protocol=classic here")
                        .push(group.id.clone());
                }
                selected.push(group.id);
            }
        }
        let topics: BTreeSet<_> = self.topic_names().into_iter().collect();
        let reads = selected.into_iter().map(|id| async move { (source.group_offsets(&id).await, id) });
        let mut reads = stream::iter(reads).buffered(CONCURRENT_GROUPS);
        while let Some((offsets, id)) = reads.next().await {
            match offsets {
                Ok(offsets) if offsets.keys().any(|at| topics.contains(&at.topic)) => {
                    self.report.groups.push(id)
                }
                Ok(_) => self.report.add(Note, "groups without offsets in the selected topics").push(id),
                Err(error) => {
                    let cause = error.code().map_or_else(|| error.to_string(), |code| code.to_string());
                    self.report
                        .add(Blocker, format!("groups whose offsets cannot be read ({cause})"))
                        .push(id);
                }
            }
        }
    }

    pub(super) async fn acls(&mut self) -> Result<(), ClientError> {
        let refusal =
            self.here.describe_acls(&AclFilter::default()).await.err().and_then(|error| error.code());
        let has_authorizer = refusal != Some(ErrorCode::SecurityDisabled);
        let level = if has_authorizer { Blocker } else { Warning };
        let acls = self.source.acls().await;
        if acls.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::ClusterAuthorizationFailed)) {
            self.report
                .add(Blocker, "the login lacks Describe on the cluster, so the source may hide groups");
        }
        let Some(acls) = self.report.checked(level, "the source's ACLs", acls) else {
            return Ok(());
        };
        let topics = self.topic_names();
        match (acls, has_authorizer) {
            (None, false) => {}
            (None, true) => {
                _ = self
                    .report
                    .add(Warning, "only this cluster has an authorizer; add ACLs for the applications")
            }
            (Some(_), false) => {
                self.report.add(
                    Warning,
                    "this cluster has no authorizer, so no ACL is copied and any client has access",
                );
            }
            (Some(acls), true) => {
                for acl in &acls {
                    match self.config.acl_exclusion(acl) {
                        Some(reason) => self
                            .report
                            .add(Note, format!("an ACL is not copied if {reason}"))
                            .push(acl.to_string()),
                        None => self.report.acls.push(acl.to_string()),
                    }
                }
                if first_without_acl(&topics, &acls).is_some() && self.source.may_allow_everyone().await {
                    self.report
                        .add(Warning, "topics without ACLs may rely on allow.everyone.if.no.acl.found");
                }
            }
        }
        if !self.source.has_mirrors().await?
            && let Err(error) = self.source.check_fence_acls(&topics).await
        {
            self.report.add(Note, error.to_string());
        }
        Ok(())
    }

    pub(super) async fn users_and_quotas(&mut self) {
        let users = self.source.admin().describe_scram_users(&[]).await;
        let users =
            self.report.checked(Note, "the source's users, which are not copied", users).unwrap_or_default();
        let existing = self.here.describe_scram_users(&[]).await.unwrap_or_default();
        for user in users.into_keys().filter(|user| !existing.contains_key(user)) {
            self.report.add(Warning, "users that are not copied (see `ottla user create`)").push(user);
        }
        let quotas = self.source.admin().describe_client_quotas().await;
        let quotas = self
            .report
            .checked(Note, "the source's quotas, which are not copied", quotas)
            .unwrap_or_default();
        let existing = self.here.describe_client_quotas().await.unwrap_or_default();
        for entity in quotas.into_keys().filter(|entity| !existing.contains_key(entity)) {
            self.report
                .add(Warning, "quotas that are not copied (see `ottla quota set`)")
                .push(entity.to_string());
        }
    }
}
