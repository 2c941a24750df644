//! Applies the ACLs of a source, and keeps them from undoing a revocation in this cluster.

use crate::Controller;
use crate::draft::Draft;
use ottla_metadata::MirrorImage;
use ottla_metadata::record::{MirrorItem, RemoveAccessControlEntry};
use ottla_mirror_core::AclChanges;
use ottla_types::acl::Acl;
use std::collections::BTreeSet;

/// About the memory of one remembered revocation.
const REVOCATION_BYTES: usize = 256;

fn item(mirror: &MirrorImage, is_removed: bool) -> MirrorItem {
    MirrorItem { mirror: mirror.record.name.clone(), is_removed, ..MirrorItem::default() }
}

impl Controller {
    pub(in super::super) fn remember_revocations(&self, draft: &mut Draft, deleted: &BTreeSet<&Acl>) {
        for mirror in self.image.mirrors().values() {
            for &acl in deleted {
                draft.push(MirrorItem { revoked_acl: Some(acl.into()), ..item(mirror, false) });
            }
        }
    }

    /// A revocation is never refused or dropped. The remembered ones count against the memory for new ACLs instead.
    pub(in super::super) fn revocation_bytes(&self) -> usize {
        self.image.mirrors().values().map(|mirror| mirror.revoked.len() * REVOCATION_BYTES).sum()
    }

    pub(super) fn sync_acls(
        &self,
        draft: &mut Draft,
        mirror: &MirrorImage,
        changes: &AclChanges,
    ) -> Vec<String> {
        let owned = |acl: &Acl, is_removed| MirrorItem { acl: Some(acl.into()), ..item(mirror, is_removed) };
        let exists = |acl: &&Acl| self.image.acls().contains(acl);
        for acl in changes.delete.iter().filter(exists).filter(|acl| mirror.acls.contains(*acl)) {
            draft.push(RemoveAccessControlEntry { entry: acl.into() });
        }
        changes.delete.iter().chain(&changes.disown).for_each(|acl| draft.push(owned(acl, true)));
        let adopted = changes.adopt.iter().filter(exists);
        for acl in changes.forget.iter().chain(adopted.clone()).filter(|acl| mirror.revoked.contains(*acl)) {
            draft.push(MirrorItem { revoked_acl: Some(acl.into()), ..item(mirror, true) });
        }
        adopted.for_each(|acl| draft.push(owned(acl, false)));
        for acl in &changes.shared {
            draft.push(MirrorItem { shared_acl: Some(acl.into()), ..item(mirror, !exists(&acl)) });
        }
        let mut warnings = Vec::new();
        for acl in changes.create.iter().filter(|acl| !mirror.revoked.contains(*acl)) {
            match self.create_acl(draft, acl) {
                Ok(true) => draft.push(owned(acl, false)),
                Ok(false) => {}
                Err(error) => warnings.push(format!("ACL {acl} is not copied: {error}")),
            }
        }
        warnings
    }
}
