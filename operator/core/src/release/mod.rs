//! Decides what an upgrade or a rollback of a Helm release may do to its resources.
//!
//! Resources are plain JSON here, because they stem from charts of other versions. See
//! `docs/decisions/0048-helm-rollback.md`.

mod access;
mod definitions;
mod readiness;
mod retain;
mod rollback;
#[cfg(test)]
mod tests;

pub use definitions::Definitions;
pub use readiness::Readiness;
pub use retain::retain_omitted;
pub use rollback::{Restore, is_outdated_chart, objections, restore};

use serde_json::Value;

/// The field manager of what the values set.
pub const MANAGER: &str = "ottla-values";

/// The items of a list, of which an absent one has none.
fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
