//! Logs the dynamic settings that are stored for Kafka's tools, but have no effect.

use ottla_metadata::diagnostics::quote;
use ottla_metadata::{ConfigResourceKind, Image, ImageDelta};
use ottla_node::network::RepeatLimit;
use ottla_types::settings::{self, Effect};

/// Warns of each such setting that `delta` has changed to another value than its default.
pub fn warn_of_changes(old: &Image, new: &Image, delta: &ImageDelta) {
    static LIMIT: RepeatLimit = RepeatLimit::new();
    for resource in &delta.configs {
        let lookup = match resource.kind {
            ConfigResourceKind::Topic => settings::topic::lookup,
            ConfigResourceKind::Broker => settings::broker::lookup,
            ConfigResourceKind::Group => settings::group::lookup,
            ConfigResourceKind::ClientMetrics => continue,
        };
        for (key, value) in new.config(resource).into_iter().flatten() {
            if lookup(key).is_some_and(|it| it.effect != Effect::Applied && it.default != Some(value))
                && old.config(resource).and_then(|before| before.get(key)) != Some(value)
                && let Some(suppressed) = LIMIT.pass(key)
            {
                tracing::warn!(
                    suppressed,
                    "{key} is set ({:?} {}) and has no effect",
                    resource.kind,
                    quote(&resource.name)
                );
            }
        }
    }
}
