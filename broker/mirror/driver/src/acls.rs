//! Copies the ACLs of a source.

use super::link::{Link, source_error};
use super::topics::Survey;
use ottla_controller::MirrorCommand;
use ottla_mirror_core::{AclChanges, lingering_acls};
use ottla_types::ApiError;
use std::collections::BTreeSet;

impl Link {
    /// Returns warnings about the ACLs that were left out.
    pub async fn sync_acls(&self, survey: &Survey) -> Result<Vec<String>, ApiError> {
        if !self.copies_acls() {
            self.forget_revocations(survey).await;
            return Ok(Vec::new());
        }
        let selects = |acl: &_| self.config.acl_exclusion(acl).is_none();
        let source: BTreeSet<_> = match survey.source.acls().await {
            Ok(Some(acls)) => acls.into_iter().filter(selects).collect(),
            Ok(None) => {
                self.forget_revocations(survey).await;
                return Ok(Vec::new());
            }
            Err(error) if error.is_retriable() => return Err(source_error(error)),
            Err(error) => return Ok(vec![format!("ACLs are not copied, and groups may be hidden: {error}")]),
        };
        if self.broker.config.authorizer.is_none() {
            let warning = || "ACLs are not copied, because this cluster has no authorizer".to_owned();
            return Ok((!source.is_empty()).then(warning).into_iter().collect());
        }
        let (mut previous, mut warnings) = (AclChanges::default(), Vec::new());
        loop {
            let image = self.broker.metadata.image();
            let Some(mirror) = image.mirrors().get(&self.name) else { return Ok(warnings) };
            let changes = AclChanges::between(&image, mirror, &source, selects);
            if changes == previous || changes == AclChanges::default() {
                let lingering = lingering_acls(&image, mirror, &source).filter(|acl| selects(acl));
                warnings.extend(lingering.map(|acl| {
                    format!("ACL {acl} exists only here; remove it if the source has revoked it, or add it to acls.exclude")
                }));
                warnings.extend(mirror.revoked.iter().map(|acl| {
                    format!("ACL {acl} was removed only here; remove it at the source, or add it here")
                }));
                return Ok(warnings);
            }
            warnings = self.submit(MirrorCommand::Acls(changes.clone())).await?;
            previous = changes;
        }
    }

    /// An idle mirror remembers only the revocations that its source has yet to copy.
    async fn forget_revocations(&self, survey: &Survey) -> Option<()> {
        let image = self.broker.metadata.image();
        let mirror = image.mirrors().get(&self.name).filter(|it| !it.revoked.is_empty())?;
        let source = survey.source.acls().await.ok()?.into_iter().flatten().collect();
        let AclChanges { forget, .. } = AclChanges::between(&image, mirror, &source, |_| true);
        forget.first()?;
        self.submit(MirrorCommand::Acls(AclChanges { forget, ..AclChanges::default() })).await.ok().map(drop)
    }

    fn copies_acls(&self) -> bool {
        let image = self.broker.metadata.image();
        !image.has_mirror_ended(&self.name)
            && image
                .mirrors()
                .get(&self.name)
                .is_some_and(|it| !it.record.started.is_empty() && !it.record.is_paused)
    }
}
