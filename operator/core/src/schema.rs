//! Generates the CustomResourceDefinitions from the Rust types.

use crate::cluster::Cluster;
use crate::group::Group;
use crate::mirror::Mirror;
use crate::topic::Topic;
use crate::user::User;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use kube::CustomResourceExt;

/// Returns each CRD with its file name in `crds/`.
#[must_use]
pub fn definitions() -> [(&'static str, CustomResourceDefinition); 5] {
    let mut all = [
        ("clusters.ottla.dev.yaml", Cluster::crd()),
        ("topics.ottla.dev.yaml", Topic::crd()),
        ("users.ottla.dev.yaml", User::crd()),
        ("groups.ottla.dev.yaml", Group::crd()),
        ("mirrors.ottla.dev.yaml", Mirror::crd()),
    ];
    let versions = all.iter_mut().flat_map(|(_, definition)| &mut definition.spec.versions);
    for schema in versions.filter_map(|version| version.schema.as_mut()?.open_api_v3_schema.as_mut()) {
        format_descriptions(schema, usize::MAX);
        // Without an `observedGeneration`, Flux's kstatus counts a resource as current before any operator saw it.
        if let Some(status) = schema.properties.as_mut().and_then(|properties| properties.get_mut("status")) {
            status.default = Some(JSON(serde_json::json!({"observedGeneration": -1})));
        }
    }
    all
}

/// Keeps the API server from filling in a field, so that a validation rule can tell that it was omitted.
pub(crate) fn without_default(schema: &mut schemars::Schema) {
    schema.remove("default");
}

/// Joins the lines of each paragraph, and drops descriptions that are `levels` or more levels down. Those of
/// embedded Kubernetes types would exceed the 256 KiB that `kubectl apply` can store in its annotation.
fn format_descriptions(schema: &mut JSONSchemaProps, levels: usize) {
    let join = |text: String| {
        text.split("\n\n").map(|lines| lines.replace('\n', " ")).collect::<Vec<_>>().join("\n\n")
    };
    schema.description = schema.description.take().filter(|_| levels > 0).map(join);
    let below = levels.saturating_sub(1);
    for (name, field) in schema.properties.iter_mut().flatten() {
        let embeds_kubernetes_types =
            matches!(name.as_str(), "podTemplate" | "resources" | "networkPolicyPeers" | "metricsPeers");
        format_descriptions(field, if embeds_kubernetes_types { below.min(2) } else { below });
    }
    if let Some(JSONSchemaPropsOrArray::Schema(item)) = &mut schema.items {
        format_descriptions(item, below);
    }
    if let Some(JSONSchemaPropsOrBool::Schema(value)) = &mut schema.additional_properties {
        format_descriptions(value, below);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checked_in_crds_are_up_to_date() {
        for (file, definition) in definitions() {
            let path = format!("{}/../../crds/{file}", env!("CARGO_MANIFEST_DIR"));
            let text = std::fs::read_to_string(&path).unwrap_or_default();
            let checked_in: Option<CustomResourceDefinition> = serde_saphyr::from_str(&text).ok();
            let is_same = checked_in.as_ref() == Some(&definition);
            assert!(is_same, "crds/{file} is not up to date: run `cargo run --bin crdgen`");
        }
    }

    #[test]
    fn every_top_level_field_has_a_description() {
        for (file, definition) in definitions() {
            let schema =
                definition.spec.versions[0].schema.clone().and_then(|schema| schema.open_api_v3_schema);
            let properties = schema.and_then(|schema| schema.properties).unwrap_or_default();
            for part in ["spec", "status"] {
                for (name, field) in properties[part].properties.iter().flatten() {
                    assert!(field.description.is_some(), "{file}: {part}.{name}");
                }
            }
        }
    }

    #[test]
    fn examples_are_valid() {
        let folder = format!("{}/../../examples", env!("CARGO_MANIFEST_DIR"));
        let mut seen = 0;
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let text = std::fs::read_to_string(&path).unwrap();
            let ours = |document: &&str| document.contains("apiVersion: ottla.dev/v1");
            for document in text.split("\n---\n").filter(ours) {
                let kind = document.lines().find_map(|line| line.strip_prefix("kind: ")).unwrap();
                let checked = match kind {
                    "Cluster" => kube::core::cel::validate_cel(&read::<Cluster>(document)),
                    "Group" => kube::core::cel::validate_cel(&read::<Group>(document)),
                    "Mirror" => kube::core::cel::validate_cel(&read::<Mirror>(document)),
                    "User" => kube::core::cel::validate_cel(&read::<User>(document)),
                    _ => kube::core::cel::validate_cel(&read::<Topic>(document)),
                };
                checked.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
                seen += 1;
            }
        }
        assert!(seen >= 5);
    }

    #[test]
    fn clusters_that_are_imported_from_strimzi_are_valid() {
        let imported = include_str!("../../../broker/cli/tests/import/ottla.yaml").split("---\n");
        let clusters: Vec<Cluster> = imported.filter(|it| it.contains("kind: Cluster")).map(read).collect();
        assert_eq!(clusters.len(), 2);
        for cluster in clusters {
            kube::core::cel::validate_cel(&cluster).unwrap();
            assert_eq!(crate::validate::cluster(&cluster), []);
        }
    }

    fn read<T: serde::de::DeserializeOwned>(document: &str) -> T {
        serde_saphyr::from_str(document).unwrap()
    }
}
