//! Recognizes the lines of the audit log that get special treatment, by their fields.

use ottla_types::security::AUDIT_TARGET;
use tracing::Metadata;

pub(super) fn is_change(line: &Metadata<'_>) -> bool {
    has_field(line, "action")
}

/// Changes and failed logins are written at every log level.
pub(super) fn is_mandatory(line: &Metadata<'_>) -> bool {
    is_change(line) || has_field(line, "reason")
}

fn has_field(line: &Metadata<'_>, name: &str) -> bool {
    line.target() == AUDIT_TARGET && line.fields().field(name).is_some()
}
