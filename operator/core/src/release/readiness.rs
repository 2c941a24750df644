//! Decides when Helm may stop waiting for a resource.

use super::{items, text};
use serde_json::Value;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Readiness {
    Done,
    /// The message says what is still missing.
    Waiting(String),
    Stalled(String),
}

impl Readiness {
    /// Follows kstatus, except that a resource is also done if it is unready on request: a hibernating or paused
    /// Cluster with its resources, and a Topic that waits for its promotion.
    #[must_use]
    pub fn of(resource: &Value) -> Self {
        let status = &resource["status"];
        if status["observedGeneration"] != resource["metadata"]["generation"] {
            return Self::Waiting("no operator has seen it yet".to_owned());
        }
        let find = |kind: &str| {
            items(&status["conditions"])
                .iter()
                .find(|condition| condition["type"] == kind)
                .unwrap_or(&Value::Null)
        };
        let is_true = |kind: &str| find(kind)["status"] == "True";
        let explain =
            |kind: &str| format!("{}: {}", text(&find(kind)["reason"]), text(&find(kind)["message"]));
        if is_true("Stalled") {
            Self::Stalled(explain("Stalled"))
        } else if is_true("Quiesced") || matches!(text(&find("Ready")["reason"]), "Paused" | "Mirrored") {
            Self::Done
        } else if is_true("Reconciling") {
            Self::Waiting(explain("Reconciling"))
        } else if is_true("Ready") {
            Self::Done
        } else {
            Self::Waiting(explain("Ready"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_an_applied_or_suspended_resource_is_done() {
        let of = |observed: i64, true_kinds: &[&str]| {
            let condition = |kind| json!({"type": kind, "status": "True", "reason": "R", "message": "m"});
            let conditions: Vec<Value> = true_kinds.iter().map(condition).collect();
            let status = json!({"observedGeneration": observed, "conditions": conditions});
            Readiness::of(&json!({"metadata": {"generation": 2}, "status": status}))
        };
        assert_eq!([of(2, &["Ready"]), of(2, &["Quiesced"])], [Readiness::Done, Readiness::Done]);
        assert_eq!(of(2, &["Ready", "Stalled"]), Readiness::Stalled("R: m".to_owned()));
        for waiting in [of(1, &["Ready"]), of(2, &[]), of(2, &["Ready", "Reconciling"])] {
            assert!(matches!(waiting, Readiness::Waiting(_)), "{waiting:?}");
        }
    }
}
