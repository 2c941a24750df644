//! Describes and changes the cluster's feature levels (KIP-584).

use super::{Admin, check_error, text};
use crate::error::ClientError;
use kafka_protocol::messages::UpdateFeaturesRequest;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use std::ops::RangeInclusive;

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Feature {
    pub name: String,
    /// The levels that the responding broker supports.
    pub supported: RangeInclusive<i16>,
    /// The level of the cluster, which is 0 if the feature is disabled.
    pub finalized: i16,
}

impl Admin {
    /// Lists the features that any one broker supports, sorted by name.
    pub async fn describe_features(&self) -> Result<Vec<Feature>, ClientError> {
        let response = self.client.any().await?.latest_api_versions().await?;
        let features = response.supported_features.iter().map(|supported| {
            let finalized = response.finalized_features.iter().find(|found| found.name == supported.name);
            Feature {
                name: supported.name.as_str().to_owned(),
                supported: supported.min_version..=supported.max_version,
                finalized: finalized.map_or(0, |found| found.max_version_level),
            }
        });
        let mut features: Vec<_> = features.collect();
        features.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(features)
    }

    /// Finalizes all of these levels or none. `is_downgrade` allows lower levels, unless they lose metadata.
    pub async fn update_features(
        &self,
        levels: &[(String, i16)],
        is_downgrade: bool,
    ) -> Result<(), ClientError> {
        let updates = levels.iter().map(|(name, level)| {
            FeatureUpdateKey::default()
                .with_feature(text(name))
                .with_max_version_level(*level)
                .with_upgrade_type(if is_downgrade { SAFE_DOWNGRADE } else { UPGRADE })
        });
        let request = UpdateFeaturesRequest::default().with_feature_updates(updates.collect());
        let response = self.send_to_controller(request, |response| response.error_code).await?;
        let mut results = response.results.iter();
        check_error(response.error_code, response.error_message.as_ref())
            .and_then(|()| results.try_for_each(|it| check_error(it.error_code, it.error_message.as_ref())))
            .map_err(|error| ClientError::refused("updating features", error))
    }
}
