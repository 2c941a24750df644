//! Tells the changes of existing applications from those of new ones, so that a full cluster still accepts the former.
//!
//! Nothing here is stored. A new controller begins each allowance at the present size.

use ottla_metadata::Image;
use ottla_metadata::memory::{Claimant, Use};
use ottla_types::acl::{Acl, Permission};
use ottla_types::quota::{EntityName, QuotaEntity};
use std::cell::Cell;
use std::collections::VecDeque;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

const MAX_EDITED_PRINCIPALS: usize = 1_024;
/// A principal that keeps gaining ACLs must not use up the allowance of all others.
const USUAL_ACLS: usize = 50;

#[derive(Debug, Clone, Default)]
pub(super) struct Allowances {
    /// The size of each use when it last grew within the reserve.
    base_bytes: [Cell<Option<usize>>; Use::ALL.len()],
    /// The hashes of the principals that most recently lost an ACL or a credential. Tools delete before they create,
    /// so in the middle of an edit the metadata may have no trace of a principal.
    edited: VecDeque<u64>,
}

fn hash(principal: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(principal)
}

impl Allowances {
    pub(super) fn note_growth(&self, of: Use, new_bytes: usize) {
        self.base_bytes[of as usize].set(Some(new_bytes));
    }

    /// The size at which the allowance of a use begins. It follows a use that shrinks.
    pub(super) fn base_bytes(&self, of: Use, used_bytes: usize) -> usize {
        let base = &self.base_bytes[of as usize];
        let bytes = base.get().map_or(used_bytes, |earlier| earlier.min(used_bytes));
        base.set(Some(bytes));
        bytes
    }

    pub(super) fn note_deletion(&mut self, principal: &str) {
        let edited = hash(principal);
        if self.edited.front() != Some(&edited) {
            self.edited.push_front(edited);
            self.edited.truncate(MAX_EDITED_PRINCIPALS);
        }
    }

    fn is_edited(&self, principal: &str) -> bool {
        self.edited.contains(&hash(principal))
    }

    pub(super) fn claimant_of_user(&self, image: &Image, user: &str) -> Claimant {
        let principal = format!("User:{user}");
        existing_if(is_known(image, &principal) || self.is_edited(&principal))
    }

    /// An administrator must be able to shut out any client.
    pub(super) fn claimant_of_acl(&self, image: &Image, acl: &Acl) -> Claimant {
        let has_few = image.acls().of_principal(&acl.principal).len() < USUAL_ACLS;
        existing_if(
            acl.permission == Permission::Deny
                || has_few && is_known(image, &acl.principal)
                || self.is_edited(&acl.principal),
        )
    }

    /// Default quotas are few, and can replace many others.
    pub(super) fn claimant_of_quota(&self, image: &Image, entity: &QuotaEntity) -> Claimant {
        match (&entity.user, &entity.client_id) {
            (Some(EntityName::Named(user)), None) => self.claimant_of_user(image, user),
            _ => existing_if(entity.parts().all(|(_, name)| *name == EntityName::Default)),
        }
    }
}

fn is_known(image: &Image, principal: &str) -> bool {
    let has_credential =
        principal.strip_prefix("User:").is_some_and(|user| image.scram_users().contains_key(user));
    has_credential || !image.acls().of_principal(principal).is_empty()
}

const fn existing_if(exists: bool) -> Claimant {
    if exists { Claimant::Existing } else { Claimant::New }
}
