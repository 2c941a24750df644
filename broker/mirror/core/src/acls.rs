//! The difference between the ACLs of a source and the local ones.

use ottla_metadata::{Image, MirrorImage};
use ottla_types::acl::{Acl, Permission};
use std::collections::BTreeSet;

/// Each list is cut to this length, and the rest follows in a later request.
const MAX_CHANGES: usize = 1_000;

#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct AclChanges {
    pub create: Vec<Acl>,
    /// Both clusters have these. After a reversal or a withdrawn revocation, the mirror takes them over, so that
    /// the source's revocations follow.
    pub adopt: Vec<Acl>,
    pub delete: Vec<Acl>,
    /// The mirror no longer selects these, and leaves them to another owner.
    pub disown: Vec<Acl>,
    /// These were revoked here, and the source can no longer restore them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forget: Vec<Acl>,
    /// These enter [`MirrorImage::shared`] if they exist here, and otherwise leave it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared: Vec<Acl>,
}

impl AclChanges {
    #[must_use]
    pub fn between(
        image: &Image,
        mirror: &MirrorImage,
        source: &BTreeSet<Acl>,
        selects: impl Fn(&Acl) -> bool,
    ) -> Self {
        let mut create: Vec<_> = source
            .iter()
            .filter(|acl| selects(acl) && !image.acls().contains(acl) && !mirror.revoked.contains(*acl))
            .collect();
        // A partial copy must not allow more than the whole.
        create.sort_by_key(|acl| acl.permission != Permission::Deny);
        let (mut delete, disown): (Vec<_>, Vec<_>) = mirror.acls.iter().partition(|acl| selects(acl));
        // Retiring the source must not lock out the applications that have moved.
        let has_moved = image.topics_of_mirror(&mirror.record.name).iter().any(|it| it.1.record.has_ended());
        delete.retain(|acl| !has_moved && !source.contains(*acl));
        delete.sort_by_key(|acl| acl.permission == Permission::Deny);
        let is_reversed = is_reversed(image, mirror);
        let adopt = source.iter().filter(|acl| {
            (is_reversed || mirror.revoked.contains(*acl))
                && image.acls().contains(acl)
                && !mirror.acls.contains(*acl)
        });
        let adopt = adopt.filter(|acl| selects(acl)).collect();
        let forget = mirror.revoked.iter().filter(|acl| !source.contains(*acl)).collect();
        let found = source.iter().filter(|acl| {
            !is_reversed
                && image.acls().contains(acl)
                && !mirror.acls.contains(*acl)
                && !mirror.shared.contains(*acl)
        });
        let shared = found.chain(mirror.shared.iter().filter(|acl| !image.acls().contains(acl))).collect();
        let first = |acls: Vec<&Acl>| acls.into_iter().take(MAX_CHANGES).cloned().collect();
        Self {
            create: first(create),
            adopt: first(adopt),
            delete: first(delete),
            disown: first(disown),
            forget: first(forget),
            shared: first(shared),
        }
    }
}

fn is_reversed(image: &Image, mirror: &MirrorImage) -> bool {
    image.topics_of_mirror(&mirror.record.name).iter().any(|it| it.1.record.generation > 1)
}

/// The local ACLs that the source may have revoked, and that the mirror does not delete.
pub fn lingering_acls<'a>(
    image: &'a Image,
    mirror: &MirrorImage,
    source: &BTreeSet<Acl>,
) -> impl Iterator<Item = &'a Acl> {
    let is_reversed = is_reversed(image, mirror);
    image.acls().iter().filter(move |acl| {
        !source.contains(*acl) && (is_reversed || mirror.acls.contains(*acl) || mirror.shared.contains(*acl))
    })
}
