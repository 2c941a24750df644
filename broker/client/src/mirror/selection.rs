//! Selects the topics, groups and ACLs of a mirror.

use super::MirrorConfig;
use ottla_types::acl::{Acl, Operation, Permission, Resource, ResourceType, WILDCARD_PRINCIPAL};
use ottla_types::mirror::pattern;
use regex::{Regex, RegexSet};

/// Names and regular expressions, of which one must match a whole name.
#[derive(Debug, Clone, Default)]
pub struct Patterns(RegexSet);

impl Patterns {
    pub fn new(patterns: &[String]) -> Result<Self, String> {
        // A pattern is checked alone, because unbalanced parentheses could escape the anchors.
        if let Some(invalid) = patterns.iter().find(|pattern| Regex::new(pattern).is_err()) {
            return Err(format!("{invalid:?} is not a regular expression; `.*` matches any text"));
        }
        let anchored = patterns.iter().map(|text| pattern::anchored(text));
        RegexSet::new(anchored).map(Self).map_err(|error| error.to_string())
    }

    /// Splits a list at its commas, except those that are escaped or within brackets or braces.
    #[must_use]
    pub fn split(list: &str) -> Vec<String> {
        let (mut depth, mut is_escaped) = (0_usize, false);
        let parts = list.split(|letter| {
            match letter {
                _ if std::mem::take(&mut is_escaped) => {}
                '\\' => is_escaped = true,
                '{' | '[' => depth += 1,
                '}' | ']' => depth = depth.saturating_sub(1),
                ',' => return depth == 0,
                _ => {}
            }
            false
        });
        parts.map(str::trim).filter(|part| !part.is_empty()).map(str::to_owned).collect()
    }

    /// The pattern that matches only `name`, also as an element of a list.
    #[must_use]
    pub fn literal(name: &str) -> String {
        regex::escape(name).replace(',', "[,]")
    }

    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name)
    }

    /// The indexes of the patterns that match none of `names`.
    pub fn unused<'a>(&self, names: impl Iterator<Item = &'a String>) -> Vec<usize> {
        let used: std::collections::BTreeSet<_> = names.flat_map(|name| self.0.matches(name)).collect();
        (0..self.0.len()).filter(|index| !used.contains(index)).collect()
    }
}

#[derive(Debug, Clone)]
pub struct Filter {
    pub include: Patterns,
    pub exclude: Patterns,
}

impl Filter {
    #[must_use]
    pub fn selects(&self, name: &str) -> bool {
        self.include.matches(name) && !self.exclude.matches(name)
    }
}

/// The ACL with which a promotion fences a topic of a source other than Ottla.
#[must_use]
pub fn fence_acl(topic: &str) -> Acl {
    Acl {
        permission: Permission::Deny,
        ..Acl::allow(WILDCARD_PRINCIPAL, Operation::Write, Resource::topic(topic))
    }
}

impl MirrorConfig {
    #[must_use]
    pub fn selects_topic(&self, name: &str) -> bool {
        !ottla_types::is_internal_topic(name) && self.topics.selects(name)
    }

    /// The reason why an ACL of the source is not copied, or `None` if it is.
    #[must_use]
    pub fn acl_exclusion(&self, acl: &Acl) -> Option<&'static str> {
        use Operation::{All, Alter, AlterConfigs, ClusterAction};
        let resource = Resource { resource_type: acl.resource_type, name: &acl.resource_name }.to_string();
        let matches = |patterns: &Patterns| patterns.matches(&acl.principal) || patterns.matches(&resource);
        let administers = acl.resource_type == ResourceType::Cluster
            && acl.permission == Permission::Allow
            && matches!(acl.operation, All | Alter | AlterConfigs | ClusterAction);
        if !matches(&self.acls.include) || matches(&self.acls.exclude) {
            Some("acls.include and acls.exclude do not select it")
        } else if administers && !self.copies_cluster_acls {
            Some("it administers the cluster; see ottla.mirror.acls.cluster")
        } else {
            (*acl == fence_acl(&acl.resource_name)).then_some("it fences a topic of the source")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_selects_only_itself_and_an_expression_all_that_it_matches() {
        let selected = |list: &str| {
            let patterns = Patterns::new(&Patterns::split(list)).unwrap();
            ["orders.eu", "orders-eu", "orders.eu2"].map(|name| patterns.matches(name))
        };
        assert_eq!(selected("other,orders.eu"), [true, false, false]);
        assert_eq!(selected(r"orders\.eu"), [true, false, false]);
        assert_eq!(selected("orders[.-]eu"), [true, true, false]);
        assert_eq!(selected("orders.*"), [true; 3]);
    }
}
