//! Decodes the Secret in which Helm stores a revision: JSON, compressed with gzip and encoded as Base64.

use anyhow::Context;
use base64::prelude::{BASE64_STANDARD, Engine};
use flate2::read::GzDecoder;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::ResourceExt;
use kube::api::DynamicObject;
use ottla_operator_core::release::{Definitions, is_outdated_chart};
use serde_json::Value;
use std::io::{BufReader, Read};

const MAX_RELEASE_BYTES: u64 = 16 << 20;

/// The revision to which Helm is about to roll back.
pub(super) struct Revision {
    pub is_outdated: bool,
    /// The ConfigMap with the resources of the values, which is empty if there are none.
    pub values: ConfigMap,
    /// Empty only for a subchart with `crds.install=false`, because Helm stores no files of subcharts.
    pub definitions: Definitions,
    /// The name of the Secret from which Helm copied the revision.
    pub source: Option<String>,
}

impl Revision {
    pub fn decode(secret: &Secret) -> anyhow::Result<Self> {
        let encoded =
            secret.data.as_ref().and_then(|data| data.get("release")).context("the Secret has no release")?;
        let compressed = BASE64_STANDARD.decode(&encoded.0)?;
        let json = BufReader::new(GzDecoder::new(&compressed[..]).take(MAX_RELEASE_BYTES));
        let release: Value =
            serde_json::from_reader(json).context("the release is damaged or exceeds 16 MiB")?;
        let number = text(&release["info"]["description"]).strip_prefix("Rollback to ");
        let number = number.and_then(|number| number.parse::<u32>().ok());
        let source = number.map(|number| format!("sh.helm.release.v1.{}.v{number}", text(&release["name"])));
        let mut revision = Self {
            is_outdated: false,
            values: ConfigMap::default(),
            definitions: Definitions::default(),
            source,
        };
        for document in text(&release["manifest"]).split("\n---\n") {
            revision.add(document)?;
        }
        if revision.definitions.is_empty() {
            let files = release["chart"]["files"].as_array().into_iter().flatten();
            for file in files.filter(|file| text(&file["name"]).ends_with(".ottla.dev.yaml")) {
                revision.add(&String::from_utf8(BASE64_STANDARD.decode(text(&file["data"]))?)?)?;
            }
        }
        Ok(revision)
    }

    fn add(&mut self, document: &str) -> anyhow::Result<()> {
        // The release of a parent chart also has the objects of other applications.
        if !document.contains("app.kubernetes.io/part-of: ottla") && !document.contains("group: ottla.dev") {
            return Ok(());
        }
        let object: Value = serde_saphyr::from_str(document)?;
        let metadata = &object["metadata"];
        match text(&object["kind"]) {
            "CustomResourceDefinition" => self.definitions.add(&object),
            "Deployment" => self.is_outdated = is_outdated_chart(text(&metadata["labels"]["helm.sh/chart"])),
            "ConfigMap" if text(&metadata["name"]).ends_with("-resources") => {
                self.values = serde_json::from_value(object)?
            }
            _ => {}
        }
        Ok(())
    }

    /// The reason why the revision's operator must not take over a resource in its present state.
    pub fn objection(&self, current: &Definitions, kind: &str, resource: &DynamicObject) -> Option<String> {
        let parts = self.definitions.unsupported(current, kind, &resource.data).join(", ");
        let (namespace, name) = (resource.namespace().unwrap_or_default(), resource.name_any());
        (!parts.is_empty())
            .then(|| format!("{kind} {namespace}/{name}: the revision's chart does not support {parts}"))
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
