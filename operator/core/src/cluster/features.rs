//! The fields of a Cluster that raise and show its feature levels (KIP-584).

use kube::KubeSchema;
use ottla_metadata::feature::METADATA_VERSION;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Controls the feature levels, which enable the formats and protocols of newer images.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Features {
    /// `Automatic` raises every level to the highest that the image supports, after each rollout. `Manual`
    /// applies only `minLevels`, so that the previous image can still run.
    #[serde(default)]
    pub upgrade: FeatureUpgrade,
    /// The lowest level of each feature, such as `ottla.metadata.version`. A level is raised once all brokers
    /// run `spec.image`, and is never lowered.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend(
        "maxProperties" = 20,
        "additionalProperties" = {"type": "integer", "format": "int32", "minimum": 0, "maximum": 32767}
    ))]
    pub min_levels: BTreeMap<String, i32>,
    /// Whether a changed image first runs in a pod of its own, to prove that it supports the cluster's levels.
    #[serde(default = "super::yes")]
    pub check_image: bool,
}

/// When feature levels are raised.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FeatureUpgrade {
    #[default]
    Manual,
    Automatic,
}

/// The feature levels, and the images that can run at them.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct FeaturesStatus {
    /// The features of the brokers, ordered by name.
    #[serde(default)]
    pub levels: Vec<FeatureLevel>,
    /// The last five images that all brokers have run, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub images: Vec<ImageLevels>,
    /// The earlier images to which `spec.image` can still return.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rollback_to: Vec<String>,
}

impl FeaturesStatus {
    /// Records levels that are about to be raised, so that images are checked against them even if the
    /// brokers cannot be reached afterwards.
    pub(crate) fn raise(&mut self, levels: &[(String, i32)]) {
        for feature in &mut self.levels {
            feature.raising_to = levels.iter().find(|(name, _)| *name == feature.name).map(|(_, to)| *to);
        }
        let is_usable = |image: &String| {
            self.images.iter().any(|it| it.image == *image && it.incompatibility(&self.levels).is_none())
        };
        self.rollback_to.retain(is_usable);
    }
}

/// The state of one feature.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct FeatureLevel {
    /// Name of the feature.
    pub name: String,
    /// Level of the cluster, which is 0 if the feature is disabled.
    pub level: i32,
    /// Highest level that the brokers support.
    pub supported: i32,
    /// Level that the operator has requested, until the brokers confirm it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raising_to: Option<i32>,
}

/// An image that the brokers have run.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ImageLevels {
    /// Name of the image.
    pub image: String,
    /// Highest level of `ottla.metadata.version` that the image reads.
    pub metadata_version: i32,
    /// Highest levels of the other features that the image supports.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub other_features: BTreeMap<String, i32>,
}

impl ImageLevels {
    /// Describes an image by the highest level of each feature that it supports.
    #[must_use]
    pub fn new(image: &str, mut highest: BTreeMap<String, i32>) -> Self {
        let metadata_version = highest.remove(METADATA_VERSION).unwrap_or(0);
        Self { image: image.to_owned(), metadata_version, other_features: highest }
    }

    /// Explains why the controller would refuse a broker of this image, if it would.
    #[must_use]
    pub fn incompatibility(&self, levels: &[FeatureLevel]) -> Option<String> {
        levels.iter().find_map(|FeatureLevel { name, level, raising_to, .. }| {
            let level = raising_to.unwrap_or(*level);
            let other = || self.other_features.get(name).copied().unwrap_or(0);
            let highest = if name == METADATA_VERSION { self.metadata_version } else { other() };
            (highest < level).then(|| {
                format!("{} supports {name} up to {highest}, but the cluster is at {level}", self.image)
            })
        })
    }
}
