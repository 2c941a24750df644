//! Decodes objects so that one with an odd value cannot fail the list or the watch that contains it.
//!
//! The API server accepts more than the Rust types hold, such as the integer `1.00000000001`. The field of
//! `spec`, `status` or `metadata` that contains such a value is dropped. If it was in the spec, the object
//! still has its identity, but [`spec_error`] returns the reason, and its spec must not be applied.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use serde::de::{DeserializeOwned, Error, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use std::borrow::Cow;

/// Carries the error in memory. It is never stored, because the operator replaces only the status of resources.
const SPEC_ERROR: &str = "ottla.dev/spec-error";

/// Why a part of the spec is missing from an object that was read as [`Lenient`].
#[must_use]
pub fn spec_error(object: &impl Resource) -> Option<&str> {
    object.annotations().get(SPEC_ERROR).map(String::as_str)
}

/// An object without its managed fields, and without the fields that could not be decoded.
#[derive(Debug, Clone, Serialize)]
#[serde(transparent)]
pub struct Lenient<K>(pub K);

#[derive(Deserialize)]
struct RawObject {
    metadata: RawMetadata,
    #[serde(flatten)]
    others: Map<String, Value>,
}

#[derive(Deserialize)]
struct RawMetadata {
    /// These are large, and may be nested more deeply than the parser allows for values that it keeps.
    #[serde(default, rename = "managedFields")]
    _managed_fields: IgnoredAny,
    #[serde(flatten)]
    others: Map<String, Value>,
}

impl<'de, K: Resource + DeserializeOwned> Deserialize<'de> for Lenient<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let RawObject { metadata, mut others } = RawObject::deserialize(deserializer)?;
        others.insert("metadata".to_owned(), metadata.others.into());
        let (mut value, mut spec_error) = (Value::Object(others), None);
        let mut object: K = loop {
            let error = match serde_path_to_error::deserialize(&value) {
                Ok(object) => break object,
                Err(error) => error,
            };
            let path: Vec<String> = error.path().iter().map(ToString::to_string).collect();
            let [part, field, ..] = path.as_slice() else { return Err(D::Error::custom(error)) };
            let dropped = value.get_mut(part).and_then(|part| part.as_object_mut()?.remove(field));
            dropped.ok_or_else(|| D::Error::custom(&error))?;
            if part == "spec" {
                spec_error.get_or_insert(error.to_string());
            }
        };
        if let Some(error) = spec_error {
            object.annotations_mut().insert(SPEC_ERROR.to_owned(), error);
        }
        Ok(Self(object))
    }
}

impl<K: Resource> Resource for Lenient<K> {
    type DynamicType = K::DynamicType;
    type Scope = K::Scope;

    fn kind(kind: &Self::DynamicType) -> Cow<'_, str> {
        K::kind(kind)
    }

    fn group(kind: &Self::DynamicType) -> Cow<'_, str> {
        K::group(kind)
    }

    fn version(kind: &Self::DynamicType) -> Cow<'_, str> {
        K::version(kind)
    }

    fn plural(kind: &Self::DynamicType) -> Cow<'_, str> {
        K::plural(kind)
    }

    fn metadata_api() -> bool {
        K::metadata_api()
    }

    fn meta(&self) -> &ObjectMeta {
        self.0.meta()
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.0.meta_mut()
    }
}
