//! The brokers of a cluster, whether they are known from the spec, a pod, a claim or the metadata.
//!
//! Planners select brokers here, so that they need not know which ids a StatefulSet gives its pods.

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

/// The ids of the pods of a StatefulSet with this number of replicas.
pub(crate) fn ids_of_set(replicas: i32) -> std::ops::Range<i32> {
    0..replicas
}

impl Observed<'_> {
    #[must_use]
    pub fn members(&self) -> Members<'_> {
        let mut ids: BTreeSet<i32> = ids_of_set(self.cluster.spec.replicas).collect();
        ids.extend(self.set.iter().flat_map(|set| ids_of_set(set.replicas)));
        ids.extend(self.pods.keys());
        ids.extend(self.claims.keys());
        ids.extend(self.brokers.iter().flat_map(|view| view.brokers.keys()));
        Members(ids.into_iter().map(|id| self.member(id)).collect())
    }

    #[must_use]
    pub fn member(&self, id: i32) -> Member<'_> {
        Member {
            id,
            pod: self.pods.get(&id),
            claim: self.claims.get(&id),
            registration: self.brokers.as_ref().ok().and_then(|view| view.brokers.get(&id)),
            is_wanted: ids_of_set(self.cluster.spec.replicas).contains(&id),
            is_in_set: self.set.as_ref().is_some_and(|set| ids_of_set(set.replicas).contains(&id)),
        }
    }
}
