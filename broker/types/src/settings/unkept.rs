//! Values of Kafka's settings that promise something which Ottla does not do.

/// Describes the effect that replaces the one `value` asks for, if that matters to an application or to the data.
#[must_use]
pub fn unkept_promise(key: &str, value: &str) -> Option<&'static str> {
    let value = value.trim();
    let is_true = value.eq_ignore_ascii_case("true");
    match key {
        "transaction.two.phase.commit.enable" if is_true => Some("Ottla has no two-phase commit (KIP-939)"),
        "cordoned.log.dirs" if !value.is_empty() => {
            Some("Ottla cordons only whole brokers; use `ottla cluster cordon`")
        }
        "group.coordinator.rebalance.protocols" if value.contains("share") || value.contains("streams") => {
            Some("Ottla serves only the classic and consumer protocols")
        }
        "replica.selector.class" if !value.is_empty() && !value.ends_with("RackAwareReplicaSelector") => {
            Some("Ottla cannot load Java classes, so consumers read from the leader")
        }
        _ => None,
    }
}
