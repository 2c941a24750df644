//! The ACLs of a metadata image, indexed by resource pattern and by principal.
//!
//! Finding the ACLs that apply to a resource takes a few hash lookups, however many ACLs there are.
//!
//! Invariant: both indexes hold the same ACLs, and have no empty lists.

use super::feature;
use imbl::HashMap;
use ottla_types::acl::{
    Acl, AclFilter, HostPattern, PatternFilter, PatternType, Resource, ResourceType, WILDCARD,
};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// A set of ACLs. Cloning it is cheap.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Acls {
    by_pattern: BTreeMap<(ResourceType, PatternType), Index>,
    by_principal: Index,
    count: usize,
    memory_bytes: usize,
    matches_networks: bool,
}

/// Sorted lists of ACLs by a name. A list is copied when an image that shares it changes it.
#[derive(Debug, Clone, Default, PartialEq)]
struct Index {
    lists: HashMap<Arc<str>, Arc<Vec<Arc<Acl>>>>,
    /// The number of names of each length, so that a search for prefixes tries only the lengths in use.
    lengths: BTreeMap<usize, usize>,
}

impl Index {
    fn get(&self, name: &str) -> &[Arc<Acl>] {
        self.lists.get(name).map_or(&[], |list| list)
    }

    fn insert(&mut self, name: &str, acl: Arc<Acl>) {
        if let Some(list) = self.lists.get_mut(name).map(Arc::make_mut) {
            return list.insert(list.partition_point(|other| *other < acl), acl);
        }
        self.lists.insert(name.into(), Arc::new(vec![acl]));
        *self.lengths.entry(name.len()).or_default() += 1;
    }

    fn remove(&mut self, name: &str, acl: &Acl) {
        let Some(list) = self.lists.get_mut(name).map(Arc::make_mut) else { return };
        if let Some(position) = position(list, acl) {
            list.remove(position);
        }
        if list.is_empty() {
            self.lists.remove(name);
            self.lengths.entry(name.len()).and_modify(|count| *count -= 1);
            self.lengths.retain(|_, count| *count > 0);
        }
    }

    /// The lists whose name is a prefix of `name`.
    fn prefixes_of<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a [Arc<Acl>]> {
        let lengths = self.lengths.keys().take_while(|length| **length <= name.len());
        lengths.filter_map(|length| Some(self.lists.get(name.get(..*length)?)?.as_slice()))
    }
}

fn position(list: &[Arc<Acl>], acl: &Acl) -> Option<usize> {
    list.binary_search_by(|other| (**other).cmp(acl)).ok()
}

impl Acls {
    /// The estimated memory of one ACL with its entries in both indexes.
    #[must_use]
    pub fn memory_bytes_of(acl: &Acl) -> usize {
        const FIXED_BYTES: usize = 768;
        FIXED_BYTES
            + (super::footprint::TEXT_COPIES + 1)
                * (acl.principal.len() + acl.resource_name.len() + acl.host.len())
    }

    #[must_use]
    pub const fn len(&self) -> usize {
        self.count
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The sum of [`Acls::memory_bytes_of`] over all ACLs.
    #[must_use]
    pub const fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    #[must_use]
    pub fn contains(&self, acl: &Acl) -> bool {
        position(self.of_principal(&acl.principal), acl).is_some()
    }

    /// Takes the cluster's level of [`feature::METADATA_VERSION`].
    pub const fn set_metadata_version(&mut self, level: i32) {
        self.matches_networks = level >= feature::NETWORK_ACLS;
    }

    #[must_use]
    pub fn applies_to_host(&self, acl: &Acl, host: IpAddr) -> bool {
        acl.covers_host(host) && (self.matches_networks || !acl.names_network())
    }

    /// The ACLs that begin to match clients when the level reaches [`feature::NETWORK_ACLS`].
    #[must_use]
    pub fn dormant(&self) -> Vec<&Acl> {
        self.select(|acl| !self.matches_networks && matches!(acl.host.parse(), Ok(HostPattern::Network(_))))
    }

    /// The ACLs whose host matches no client at any level. Kafka accepts a host name, for example.
    #[must_use]
    pub fn ineffective(&self) -> Vec<&Acl> {
        self.select(|acl| acl.host.parse::<HostPattern>().is_err())
    }

    /// The selected ACLs in ascending order.
    fn select(&self, is_selected: impl Fn(&&Acl) -> bool) -> Vec<&Acl> {
        let mut selected: Vec<&Acl> = self.candidates(&AclFilter::default()).filter(is_selected).collect();
        selected.sort_unstable();
        selected
    }

    /// Adds `acl`, unless it is present.
    pub fn insert(&mut self, acl: Acl) {
        if self.contains(&acl) {
            return;
        }
        self.count += 1;
        self.memory_bytes += Self::memory_bytes_of(&acl);
        let acl = Arc::new(acl);
        let index = self.by_pattern.entry((acl.resource_type, acl.pattern_type)).or_default();
        index.insert(&acl.resource_name, acl.clone());
        self.by_principal.insert(&acl.principal, acl.clone());
    }

    /// Removes `acl`, if it is present.
    pub fn remove(&mut self, acl: &Acl) {
        if !self.contains(acl) {
            return;
        }
        self.count -= 1;
        self.memory_bytes -= Self::memory_bytes_of(acl);
        self.by_principal.remove(&acl.principal, acl);
        if let Some(index) = self.by_pattern.get_mut(&(acl.resource_type, acl.pattern_type)) {
            index.remove(&acl.resource_name, acl);
        }
        self.by_pattern.retain(|_, index| !index.lists.is_empty());
    }

    /// All ACLs in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        let mut lists: Vec<_> = self.by_principal.lists.iter().collect();
        lists.sort_unstable_by_key(|(principal, _)| *principal);
        lists.into_iter().flat_map(|(_, list)| list.iter().map(|acl| &**acl))
    }

    /// The ACLs that name exactly this principal.
    #[must_use]
    pub fn of_principal(&self, principal: &str) -> &[Arc<Acl>] {
        self.by_principal.get(principal)
    }

    /// The ACLs of exactly this pattern, sorted by principal.
    #[must_use]
    pub fn of_pattern(&self, pattern_type: PatternType, resource: Resource<'_>) -> &[Arc<Acl>] {
        let index = self.by_pattern.get(&(resource.resource_type, pattern_type));
        index.map_or(&[], |index| index.get(resource.name))
    }

    /// The ACLs of each prefixed pattern that covers `resource`, sorted by principal.
    pub fn of_prefixes<'a>(&'a self, resource: Resource<'_>) -> impl Iterator<Item = &'a [Arc<Acl>]> {
        let index = self.by_pattern.get(&(resource.resource_type, PatternType::Prefixed));
        index.into_iter().flat_map(move |index| index.prefixes_of(resource.name))
    }

    /// The ACLs of each literal, wildcard or prefixed pattern that covers `resource`, sorted by principal.
    pub fn covering<'a>(&'a self, resource: Resource<'_>) -> impl Iterator<Item = &'a [Arc<Acl>]> {
        let names = [Some(WILDCARD), (resource.name != WILDCARD).then_some(resource.name)];
        let literals = names.into_iter().flatten();
        let literals =
            literals.map(move |name| self.of_pattern(PatternType::Literal, Resource { name, ..resource }));
        literals.filter(|list| !list.is_empty()).chain(self.of_prefixes(resource))
    }

    /// A superset of the ACLs that `filter` selects, in no particular order. It is all of them unless the
    /// filter names a resource or a principal.
    pub fn candidates<'a>(&'a self, filter: &AclFilter) -> impl Iterator<Item = &'a Acl> + use<'a> {
        let resource = filter.resource_type.zip(filter.resource_name.as_deref());
        let resource = resource.map(|(resource_type, name)| Resource { resource_type, name });
        let lists: Vec<&[Arc<Acl>]> = match (resource, &filter.principal) {
            (Some(resource), _) if filter.pattern == PatternFilter::Match => {
                self.covering(resource).collect()
            }
            (Some(resource), _) => PatternType::VALUES
                .iter()
                .map(|pattern_type| self.of_pattern(*pattern_type, resource))
                .collect(),
            (None, Some(principal)) => vec![self.of_principal(principal)],
            (None, None) => self.by_principal.lists.values().map(|list| list.as_slice()).collect(),
        };
        lists.into_iter().flatten().map(|acl| &**acl)
    }
}

impl FromIterator<Acl> for Acls {
    fn from_iter<I: IntoIterator<Item = Acl>>(acls: I) -> Self {
        let mut all = Self::default();
        acls.into_iter().for_each(|acl| all.insert(acl));
        all
    }
}
