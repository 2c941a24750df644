//! The difference between the ACLs of a source and the local ones.

use crate::metadata::{Image, MirrorImage};
use ottla_types::acl::{Acl, Permission};
use std::collections::BTreeSet;

/// Each list is cut to this length, and the rest follows in a later request.
const MAX_CHANGES: usize = 1_000;

#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct AclChanges {
    pub create: Vec<Acl>,
    pub delete: Vec<Acl>,
    /// The mirror no longer selects these, and leaves them to another owner.
    pub disown: Vec<Acl>,
}

impl AclChanges {
    #[must_use]
    pub fn between(
        image: &Image,
        mirror: &MirrorImage,
        source: &BTreeSet<Acl>,
        selects: impl Fn(&Acl) -> bool,
    ) -> Self {
        let mut create: Vec<_> =
            source.iter().filter(|acl| selects(acl) && !image.acls().contains(acl)).collect();
        // A partial copy must not allow more than the whole.
        create.sort_by_key(|acl| acl.permission != Permission::Deny);
        let (mut delete, disown): (Vec<_>, Vec<_>) = mirror.acls.iter().partition(|acl| selects(acl));
        // Retiring the source must not lock out the applications that have moved.
        let has_moved = image.topics_of_mirror(&mirror.record.name).iter().any(|it| it.1.record.has_ended());
        delete.retain(|acl| !has_moved && !source.contains(*acl));
        delete.sort_by_key(|acl| acl.permission == Permission::Deny);
        let first = |acls: Vec<&Acl>| acls.into_iter().take(MAX_CHANGES).cloned().collect();
        Self { create: first(create), delete: first(delete), disown: first(disown) }
    }
}
