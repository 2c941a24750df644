//! Decides whether a ResourceQuota that refuses an additional pod has room for it in place of its predecessor.
//!
//! The figures come from the refusal. They thus reflect the quota's scopes and the changes of admission, and need
//! no right to read quotas.

use crate::pod_resources::{Amounts, thousandths};
use crate::scheduling::Requirements;

/// The resources of which a quota has too little for an additional pod.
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
