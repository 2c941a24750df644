//! Reads Kubernetes objects from files, directories and stdin.

use crate::input;
use anyhow::Context;
use ottla_strimzi::manifest::Manifest;
use serde_json::Value;
use std::path::{Path, PathBuf};

/// The parser's default limits would refuse the export of a few thousand topics.
const MAX_YAML_NODES: usize = 10_000_000;

pub(super) fn read(paths: &[PathBuf]) -> anyhow::Result<Vec<Manifest>> {
    let mut manifests = Vec::new();
    for path in paths {
        if path.is_dir() {
            manifests
                .extend(read(&entries(path).with_context(|| format!("cannot read {}", path.display()))?)?);
        } else {
            documents(path)?.into_iter().for_each(|document| flatten(document, path, &mut manifests));
        }
    }
    Ok(manifests)
}

/// Leaves out hidden entries, and links to directories, which could form a cycle.
fn entries(directory: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_lowercase();
        let is_manifest =
            [".yaml", ".yml", ".json"].iter().any(|end| name.ends_with(end)) && !entry.path().is_dir();
        if !name.starts_with('.') && (is_manifest || entry.file_type()?.is_dir()) {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}

fn documents(path: &Path) -> anyhow::Result<Vec<Value>> {
    let text = input::read_lines(path)?.join("\n") + "\n";
    if let Ok(documents) = serde_json::Deserializer::from_str(&text).into_iter().collect() {
        return Ok(documents);
    }
    let budget = serde_saphyr::budget! {
        max_documents: MAX_YAML_NODES, max_nodes: MAX_YAML_NODES, max_events: 2 * MAX_YAML_NODES
    };
    // A snippet could show a Secret that shares the file.
    let options = serde_saphyr::options! { budget: budget, with_snippet: false };
    let hint = if text.contains("{{") { " (render templates first, as with helm template)" } else { "" };
    serde_saphyr::from_str_multiple_with_options::<Value, _>(&text, options)
        .map_err(|error| anyhow::anyhow!("{} is not valid YAML{hint}: {error}", path.display()))
}

fn flatten(mut document: Value, file: &Path, manifests: &mut Vec<Manifest>) {
    if document["kind"].as_str().is_some_and(|kind| kind.ends_with("List")) {
        document = document["items"].take();
    }
    match document {
        Value::Null => {}
        Value::Array(items) => items.into_iter().for_each(|item| flatten(item, file, manifests)),
        object => manifests.push(Manifest::new(object, file)),
    }
}
