//! The setting definitions. Each table is sorted by key, because lookups use binary search.

pub mod cluster;
pub mod coordinators;
pub mod group;
pub mod network;
pub mod ottla;
pub mod security;
pub mod storage;
pub mod topic;

use super::{Effect, Importance, Kind, Setting, UpdateMode, Valid};

/// Marks a setting without a default.
const NONE: &str = "\0";
const ANY: Valid = Valid::Any;

const fn at_least(min: i64) -> Valid {
    Valid::Between(min, i64::MAX)
}

const fn between(min: i64, max: i64) -> Valid {
    Valid::Between(min, max)
}

/// A definition that still lacks its [`Effect`] and description.
struct Row(Setting);

const fn row(
    key: &'static str,
    kind: Kind,
    default: &'static str,
    valid: Valid,
    importance: Importance,
    update: UpdateMode,
) -> Row {
    let default = if matches!(default.as_bytes(), [0]) { None } else { Some(default) };
    Row(Setting { key, kind, default, valid, importance, update, effect: Effect::Ignored, doc: "" })
}

impl Row {
    const fn applied(self, doc: &'static str) -> Setting {
        Setting { effect: Effect::Applied, doc, ..self.0 }
    }

    const fn not_implemented(self, doc: &'static str) -> Setting {
        Setting { effect: Effect::NotImplemented, doc, ..self.0 }
    }

    const fn ignored(self, doc: &'static str) -> Setting {
        Setting { effect: Effect::Ignored, doc, ..self.0 }
    }
}
