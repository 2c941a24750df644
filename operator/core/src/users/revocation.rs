//! Takes away the access that has lost its basis: its User is gone, or its team may no longer claim it.
//!
//! This depends only on the records and the Cluster, so no spec, finalizer or policy of a team can hold it up.

use super::UsersView;
use super::access::{AccessChanges, DesiredAccess, Difference, acls_of};
use super::record::{self, Record, RecordChange, Records};
use super::validate;
use crate::objects;
use crate::teams::Admission;
use crate::user::{AclRule, DeletionPolicy};

/// Changes on the brokers, and the change of the record once they are accepted.
#[derive(Debug)]
pub struct Revocation {
    pub changes: AccessChanges,
    pub record: RecordChange,
}

/// `is_gone` tells whether the User of a record is known not to exist.
pub fn revocations(
    records: &Records,
    view: &UsersView,
    is_gone: impl Fn(&Record) -> bool,
) -> Vec<Revocation> {
    let each = records.iter().filter_map(|record| {
        let revocation = revocation(record, view, is_gone(record));
        let is_unchanged = matches!(&revocation.record, RecordChange::Store(after) if after == record);
        (!is_unchanged || !revocation.changes.is_empty()).then_some(revocation)
    });
    each.collect()
}

fn revocation(record: &Record, view: &UsersView, is_gone: bool) -> Revocation {
    let cluster = &view.cluster;
    let record = Record {
        owner: objects::volume_owner(cluster),
        is_orphaned: record.is_orphaned && is_gone,
        ..record.clone()
    };
    if record::cluster_id(cluster) != Some(&record.cluster_id) {
        return Revocation { changes: AccessChanges::default(), record: RecordChange::Delete(record) };
    }
    if is_gone && record.deletion_policy == DeletionPolicy::Delete {
        return remove_all(record, view);
    }
    if cluster.metadata.namespace.as_ref() == Some(&record.namespace) {
        return Revocation { changes: AccessChanges::default(), record: RecordChange::Store(record) };
    }
    let principal = record.principal();
    match Admission::find(&cluster.spec.teams, &record.namespace) {
        Some(team)
            if team.owns_principal(&principal) && validate::check_principal(&principal, cluster).is_ok() =>
        {
            narrow(record, team, view)
        }
        _ => remove_all(record, view),
    }
}

/// While authorization is off, ACLs cannot be deleted, so the record keeps them.
fn remove_all(record: Record, view: &UsersView) -> Revocation {
    let Difference { changes, after, .. } =
        Difference::new(&record.principal(), &record.managed, &DesiredAccess::default(), None, &view.access);
    let change = if after.is_empty() { RecordChange::Delete } else { RecordChange::Store };
    Revocation { changes, record: change(Record { managed: after, ..record }) }
}

fn narrow(mut record: Record, admission: Admission<'_>, view: &UsersView) -> Revocation {
    let mut changes = AccessChanges { user: record.principal_name.clone(), ..AccessChanges::default() };
    if view.access.acls.is_some() {
        let held = acls_of(&record.managed.acls, &record.principal());
        let (kept, lost): (Vec<_>, _) = held.into_iter().partition(|acl| admission.allows(acl));
        (record.managed.acls, changes.delete_acls) = (AclRule::group(&kept), lost);
    }
    let current = view.access.quotas.get(&record.principal_name);
    for (key, max) in admission.max_quotas() {
        if current.and_then(|quotas| quotas.get(&key)).is_none_or(|value| *value > max) {
            changes.quotas.insert(key, Some(max));
            if !record.managed.has_quota(key) {
                record.managed.quotas.push(key.name().to_owned());
            }
        }
    }
    Revocation { changes, record: RecordChange::Store(record) }
}
