//! Finds what a resource uses that another version of the operator would drop or fail to read.

use super::{items, text};
use serde_json::Value;
use std::collections::BTreeMap;

/// Feature levels stay in the brokers' metadata without the field that raised them.
const DISPENSABLE: &str = "spec.features";

/// The output of [`crate::schema::definitions`], which is far smaller than the code that generates it.
const GENERATED: [&str; 5] = [
    include_str!("../../../../crds/clusters.ottla.dev.yaml"),
    include_str!("../../../../crds/groups.ottla.dev.yaml"),
    include_str!("../../../../crds/mirrors.ottla.dev.yaml"),
    include_str!("../../../../crds/topics.ottla.dev.yaml"),
    include_str!("../../../../crds/users.ottla.dev.yaml"),
];

/// The schema of each kind, in one version of the chart.
#[derive(Debug, Default)]
pub struct Definitions(BTreeMap<String, Value>);

impl Definitions {
    /// The definitions of this build.
    #[must_use]
    pub fn current() -> Self {
        let mut all = Self::default();
        for text in GENERATED {
            all.add(&serde_saphyr::from_str(text).expect("crdgen writes valid YAML"));
        }
        all
    }

    /// Adds a CustomResourceDefinition, unless it is of another API group.
    pub fn add(&mut self, definition: &Value) {
        let spec = &definition["spec"];
        if spec["group"] == "ottla.dev" {
            let schema = spec["versions"][0]["schema"]["openAPIV3Schema"].clone();
            self.0.insert(text(&spec["names"]["kind"]).to_owned(), schema);
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The parts of `resource` that these definitions lack. A field with its `current` default is not in use.
    #[must_use]
    pub fn unsupported(&self, current: &Self, kind: &str, resource: &Value) -> Vec<String> {
        let (Some(target), Some(current)) = (self.0.get(kind), current.0.get(kind)) else {
            return vec![format!("the kind {kind}")];
        };
        let mut found = Vec::new();
        for part in ["spec", "status"] {
            compare(part, &resource[part], field(current, part), field(target, part), &mut found);
        }
        found
    }
}

fn field<'a>(schema: &'a Value, name: &str) -> &'a Value {
    schema["properties"].get(name).unwrap_or(&schema["additionalProperties"])
}

fn compare(path: &str, value: &Value, current: &Value, target: &Value, found: &mut Vec<String>) {
    if target.is_null() {
        // Brokers that still use TLS among themselves are out of reach for an operator without TLS.
        let matters = path.starts_with("spec") && path != DISPENSABLE || path == "status.tls";
        if matters && !is_default(value, current) {
            found.push(path.to_owned());
        }
    } else if target["enum"].as_array().is_some_and(|known| !known.contains(value)) {
        found.push(format!("{path}: {value}"));
    } else if target["x-kubernetes-preserve-unknown-fields"] != true {
        for (name, value) in value.as_object().into_iter().flatten() {
            compare(&format!("{path}.{name}"), value, field(current, name), field(target, name), found);
        }
        for (index, item) in items(value).iter().enumerate() {
            compare(&format!("{path}[{index}]"), item, &current["items"], &target["items"], found);
        }
    }
}

fn is_default(value: &Value, schema: &Value) -> bool {
    match value {
        Value::Null => true,
        // An optional object, such as `authorization: {}`, has a meaning even if it is empty.
        Value::Object(fields) if schema["default"].is_object() || schema["properties"].is_null() => {
            *value == schema["default"]
                || fields.iter().all(|(name, value)| is_default(value, field(schema, name)))
        }
        _ => *value == schema["default"] || value.as_array().is_some_and(Vec::is_empty),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_current_definitions_are_those_of_the_types() {
        let mut expected = Definitions::default();
        for (_, definition) in crate::schema::definitions() {
            expected.add(&serde_json::json!(definition));
        }
        assert!(
            Definitions::current().0 == expected.0,
            "run `cargo run --bin crdgen`, and list each file here"
        );
    }
}
