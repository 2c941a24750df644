//! Decides whether a ResourceQuota that refuses an additional pod or claim has room for it in place of its predecessor.
//!
//! The figures come from the refusal. They thus reflect the quota's scopes and the changes of admission, and need
//! no right to read quotas.

use crate::observed::ClaimView;
use crate::pod_resources::{Amounts, thousandths};
use crate::scheduling::Requirements;

/// The resources of which a quota has too little for an additional pod or claim.
#[derive(Debug, PartialEq)]
pub struct QuotaRefusal {
    requested: Amounts,
    used: Amounts,
    limited: Amounts,
}

impl QuotaRefusal {
    /// Reads a message such as `exceeded quota: team, requested: pods=1, used: pods=3, limited: pods=3`.
    #[must_use]
    pub fn parse(message: &str) -> Option<Self> {
        let (_, figures) = message.split_once("exceeded quota: ")?;
        let amounts = |label: &str| -> Option<Amounts> {
            let (_, rest) = figures.split_once(label)?;
            let entries = rest.split_whitespace().next()?.split_terminator(',');
            let parse = |entry: &str| {
                let (name, amount) = entry.split_once('=')?;
                Some((name.to_owned(), thousandths(amount)?))
            };
            entries.map(parse).collect()
        };
        Some(Self {
            requested: amounts(" requested: ")?,
            used: amounts(" used: ")?,
            limited: amounts(" limited: ")?,
        })
    }

    /// Names a resource that runs out when the `replaced` pods are replaced one by one, once the `temporary` pods
    /// have ended.
    #[must_use]
    pub fn shortage(&self, replaced: &[&Requirements], temporary: &[Requirements]) -> Option<&str> {
        self.requested.iter().find_map(|(resource, requested)| {
            let changes = || replaced.iter().map(|pod| requested - usage(pod, resource));
            let largest = changes().reduce(f64::max)?;
            // If all pods shrink, the usage is highest after the first one.
            let growth = if largest > 0.0 { changes().filter(|change| *change > 0.0).sum() } else { largest };
            let released: f64 = temporary.iter().map(|pod| usage(pod, resource)).sum();
            let needed = self.used.get(resource)? - released + growth;
            (needed > *self.limited.get(resource)?).then_some(resource.as_str())
        })
    }

    /// Names a resource that runs out although the `replaced` claim is deleted first.
    #[must_use]
    pub fn claim_shortage(&self, replaced: &ClaimView) -> Option<&str> {
        self.requested.iter().find_map(|(resource, requested)| {
            let needed = self.used.get(resource)? - claim_usage(replaced, resource) + requested;
            (needed > *self.limited.get(resource)?).then_some(resource.as_str())
        })
    }
}

/// The thousandths that a quota charges a claim for a resource, which may be that of one storage class.
fn claim_usage(claim: &ClaimView, resource: &str) -> f64 {
    let name = match resource.split_once(".storageclass.storage.k8s.io/") {
        Some((class, _)) if claim.class.as_deref() != Some(class) => return 0.0,
        Some((_, name)) => name,
        None => resource,
    };
    let amount = if name == "requests.storage" { claim.size.as_deref() } else { Some("1") };
    amount.and_then(thousandths).unwrap_or(0.0)
}

/// The thousandths that a quota charges a pod for a resource, such as `limits.memory`.
fn usage(pod: &Requirements, resource: &str) -> f64 {
    let amount = match resource.strip_prefix("limits.") {
        Some(name) => pod.resources.limits().remove(name),
        None if matches!(resource, "pods" | "count/pods") => thousandths("1"),
        None => pod.resources.requests().remove(resource.trim_start_matches("requests.")),
    };
    amount.unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_replaced_claim_makes_room_only_in_its_own_class() {
        let claim = ClaimView { size: Some("1Gi".into()), class: Some("old".into()), ..ClaimView::default() };
        for (resource, requested, used, limited, is_short) in [
            ("requests.storage", "2Gi", "3Gi", "4Gi", false),
            ("requests.storage", "2Gi", "3Gi", "4095Mi", true),
            ("persistentvolumeclaims", "1", "3", "3", false),
            ("count/persistentvolumeclaims", "1", "3", "2", true),
            ("old.storageclass.storage.k8s.io/requests.storage", "1Gi", "3Gi", "3Gi", false),
            ("new.storageclass.storage.k8s.io/requests.storage", "1Gi", "3Gi", "3Gi", true),
            ("new.storageclass.storage.k8s.io/persistentvolumeclaims", "1", "0", "0", true),
        ] {
            let message = format!(
                "exceeded quota: team, requested: {resource}={requested}, used: {resource}={used}, \
                 limited: {resource}={limited}"
            );
            let refusal = QuotaRefusal::parse(&message).unwrap();
            assert_eq!(refusal.claim_shortage(&claim), is_short.then_some(resource), "{message}");
        }
    }

    #[test]
    fn a_full_quota_admits_replacements_that_need_no_more() {
        let spec = json!({"resources": {"limits": {"memory": "1Gi"}}});
        let pod = Requirements::wanted(&serde_json::from_value(spec).unwrap());
        for (requested, limited, pods, temporary, expected) in [
            ("1Gi", "3Gi", 3, 0, None),
            ("1Gi", "3Gi", 2, 0, Some("pods")),
            ("1Gi", "2Gi", 2, 1, None),
            ("1280Mi", "3840Mi", 3, 0, None),
            ("1280Mi", "3839Mi", 3, 0, Some("limits.memory")),
            ("512Mi", "2560Mi", 3, 0, None),
            ("512Mi", "2Gi", 3, 0, Some("limits.memory")),
        ] {
            let message = format!(
                "pods \"a-0\" is forbidden: exceeded quota: team, requested: limits.memory={requested},pods=1, \
                 used: limits.memory=3Gi,pods=3, limited: limits.memory={limited},pods={pods}"
            );
            let refusal = QuotaRefusal::parse(&message).unwrap();
            assert_eq!(refusal.shortage(&[&pod; 3], &vec![pod.clone(); temporary]), expected, "{message}");
        }
    }
}
