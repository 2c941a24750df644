//! The brokers of a cluster, whether they are known from the spec, a pod, a claim or the metadata.
//!
//! Planners select brokers here, so that they need not know which ids a StatefulSet gives its pods.

use crate::cluster::PoolId;
use crate::observed::{BrokerView, ClaimView, Observed, PodView};
use std::collections::BTreeSet;

/// Everything that was observed of one broker.
#[derive(Debug, Clone, Copy)]
pub struct Member<'a> {
    pub id: i32,
    pub pod: Option<&'a PodView>,
    pub claim: Option<&'a ClaimView>,
    /// `None` if the broker is not registered, or if the brokers are unreachable.
    pub registration: Option<&'a BrokerView>,
    /// The spec asks for this broker. Any other member is leaving or has left.
    pub is_wanted: bool,
    /// The StatefulSet keeps a pod for this broker.
    pub is_in_set: bool,
}

impl Member<'_> {
    #[must_use]
    pub fn has_ready_pod(&self) -> bool {
        self.pod.is_some_and(|pod| pod.is_ready)
    }
}

/// All members, ordered by id.
#[derive(Debug, Clone)]
pub struct Members<'a>(Vec<Member<'a>>);

impl<'a> Members<'a> {
    pub fn all(self) -> impl DoubleEndedIterator<Item = Member<'a>> {
        self.0.into_iter()
    }

    pub fn wanted(self) -> impl DoubleEndedIterator<Item = Member<'a>> {
        self.all().filter(|member| member.is_wanted)
    }

    pub fn unwanted(self) -> impl DoubleEndedIterator<Item = Member<'a>> {
        self.all().filter(|member| !member.is_wanted)
    }

    pub fn in_set(self) -> impl DoubleEndedIterator<Item = Member<'a>> {
        self.all().filter(|member| member.is_in_set)
    }

    /// The members that get no pod again. Their last pod, their claim or their registration remains.
    pub fn removed(self) -> impl DoubleEndedIterator<Item = Member<'a>> {
        self.unwanted().filter(|member| !member.is_in_set)
    }
}

impl Observed<'_> {
    #[must_use]
    pub fn members(&self) -> Members<'_> {
        let mut ids: BTreeSet<i32> = self.cluster.spec.wanted_ids().collect();
        ids.extend(self.sets.iter().flat_map(|(pool, set)| pool.ids(set.replicas)));
        ids.extend(self.pods.keys());
        ids.extend(self.claims.keys());
        ids.extend(self.brokers.iter().flat_map(|view| view.brokers.keys()));
        Members(ids.into_iter().map(|id| self.member(id)).collect())
    }

    /// True if the broker has no pod because its whole pool is down, and not because it was removed.
    #[must_use]
    pub fn is_stopped(&self, id: i32) -> bool {
        let pool = PoolId::of(id);
        let size = self.size_of(pool);
        let has_brokers = self.cluster.spec.has_pool(pool) && size != Some(0);
        let is_down =
            self.cluster.spec.hibernate || size.is_none() || self.pods.range(pool.all_ids()).next().is_none();
        has_brokers && is_down && !self.pods.contains_key(&id)
    }

    #[must_use]
    pub fn member(&self, id: i32) -> Member<'_> {
        let pool = PoolId::of(id);
        Member {
            id,
            pod: self.pods.get(&id),
            claim: self.claims.get(&id),
            registration: self.brokers.as_ref().ok().and_then(|view| view.brokers.get(&id)),
            is_wanted: self.cluster.spec.wants(id),
            is_in_set: self.set_of(id).is_some_and(|set| pool.ids(set.replicas).contains(&id)),
        }
    }
}
