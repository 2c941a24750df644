//! Grants and revokes ACLs at the primary. No ACL is granted twice.

use super::TOPIC;
use crate::coverage::Path;
use crate::network::Site;
use crate::system::now_ms;
use crate::workload::mirror::Stage;
use crate::workload::mirror::link::MIRROR;
use ottla_client::Admin;
use ottla_metadata::Image;
use ottla_types::acl::{Acl, Operation, Resource};
use rand::random_bool;
use std::collections::BTreeSet;

#[derive(Default)]
pub struct Grants {
    granted: BTreeSet<Acl>,
    /// The ACLs that were removed in each cluster.
    revoked: [BTreeSet<Acl>; 2],
}

fn image(stage: &Stage, site: Site) -> Image {
    stage.session(site).history.lock().image.clone()
}

impl Grants {
    pub async fn change(&mut self, stage: &Stage, site: Site) {
        self.granted.retain(|_| random_bool(0.6));
        let added = &[Acl::allow(&format!("User:{}", now_ms()), Operation::Read, Resource::topic(TOPIC))];
        let create = |admin: Admin| async move { admin.create_acls(added).await.ok()?.pop()?.ok() };
        stage.retry("a new ACL", site, create).await;
        self.granted.extend(added.clone());
        self.revoke_others(stage, site).await;
    }

    /// Also removes the ACLs whose revocation a failover has lost, or of which a mirror has only warned.
    pub async fn revoke_others(&mut self, stage: &Stage, site: Site) {
        assert!(self.are_all_at(stage, site), "{site:?} lacks some of {:?}", self.granted);
        let mut others: Vec<Acl> = image(stage, site).acls().iter().cloned().collect();
        others.retain(|acl| !self.granted.contains(acl));
        for acl in others {
            assert!(self.revoked[site as usize].insert(acl.clone()), "the revoked {acl} is back at {site:?}");
            let filters = &[acl.into()];
            let delete = |admin: Admin| async move { admin.delete_acls(filters).await.ok()?.pop()?.ok() };
            stage.retry("a revocation", site, delete).await;
            stage.count(Path::MirrorRevokedAcl);
        }
        // As in Kafka, a broker describes the ACLs that it has applied, and a mirror may ask any broker.
        let offset = image(stage, site).offset();
        let history = stage.session(site).history;
        let is_applied = || history.lock().brokers.values().all(|broker| broker.metadata_offset >= offset);
        stage.until("the ACLs on all running brokers", is_applied).await;
    }

    pub fn are_all_at(&self, stage: &Stage, site: Site) -> bool {
        let image = image(stage, site);
        self.granted.iter().all(|acl| image.acls().contains(acl))
    }

    /// A promotion takes the last revocations along.
    pub fn check_promotion(&self, stage: &Stage, site: Site) {
        let image = image(stage, site);
        for acl in image.mirrors()[MIRROR].acls.iter().filter(|acl| image.acls().contains(acl)) {
            assert!(self.granted.contains(acl), "a promotion at {site:?} has kept the revoked {acl}");
        }
    }
}
