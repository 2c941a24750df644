//! Turns an administrator's action into commands for the controller.

use super::Mirrors;
use super::link::Link;
use super::topics::Scope;
use ottla_client::mirror::{Altered, MirrorAction, Patterns, Properties};
use ottla_core::controller::{ApiError, MirrorCommand, Transition};
use ottla_core::metadata::record::Mirror;
use ottla_core::mirror::not_found;
use ottla_types::ErrorCode;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Shorter than the time for which a client waits.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(20);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_QUIET_PERIOD_MS: u64 = 3_600_000;

pub(super) fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

pub(super) async fn in_time<T>(request: impl Future<Output = Result<T, ApiError>>) -> Result<T, ApiError> {
    let late = || {
        ApiError::new(
            ErrorCode::NetworkException,
            format!("the source: no response within {SOURCE_TIMEOUT:?}"),
        )
    };
    tokio::time::timeout(SOURCE_TIMEOUT, request).await.unwrap_or_else(|_| Err(late()))
}

impl Mirrors {
    pub async fn alter(&self, name: &str, action: MirrorAction) -> Result<Altered, ApiError> {
        // Patterns are matched against this broker's topics, which must include all that the caller has seen.
        if !self.broker.metadata.confirm(CONFIRM_TIMEOUT).await {
            return Err(ApiError::new(ErrorCode::NotController, "no active controller has answered"));
        }
        let mirror = self.broker.metadata.image().mirrors().get(name).cloned().ok_or_else(not_found);
        let (patterns, transition) = match action {
            MirrorAction::Create { config } => return self.store(name, config, false).await,
            MirrorAction::Update { config } => return self.store(&mirror?.record.name, config, true).await,
            MirrorAction::Start { topics, existing } => {
                return self.start_topics(&mirror?, topics, existing).await;
            }
            MirrorAction::Delete {} => {
                return self.broker.submit(name, MirrorCommand::Delete).await.map(|_| Altered::default());
            }
            MirrorAction::Pause { topics } => (topics, Transition::Pause),
            MirrorAction::Resume { topics } => (topics, Transition::Resume),
            MirrorAction::Recover { topics, truncate } => (topics, Transition::Recover { truncate }),
            MirrorAction::Promote { topics, quiet_period_ms } => {
                (topics, Transition::Promote { quiet_period_ms })
            }
            MirrorAction::CancelPromotion { topics } => (topics, Transition::CancelPromotion),
            MirrorAction::Stop { topics } => (topics, Transition::Stop),
        };
        if matches!(transition, Transition::Promote { .. }) {
            // A drain can wait for a source that does not respond now.
            _ = tokio::time::timeout(DISCOVERY_TIMEOUT, self.discover(name)).await;
        }
        self.transition(&mirror?.record, &patterns, transition).await
    }

    /// Adds the topics that the supervisor has not found yet.
    async fn discover(&self, name: &str) -> Result<(), ApiError> {
        let link = self.links.lock().get(name).cloned().ok_or_else(not_found)?;
        let survey = link.survey(None).await?;
        let (selection, _) = link.select(&survey, Scope::New);
        if !selection.is_empty() {
            link.sync_acls(&survey).await?;
            link.sync(&survey, selection).await?;
        }
        Ok(())
    }

    async fn store(&self, name: &str, config: Properties, is_update: bool) -> Result<Altered, ApiError> {
        let link = Link::new(
            self.broker.clone(),
            &Mirror { config: config.0.clone(), ..Mirror::default() },
            Arc::default(),
        )?;
        let source_cluster_id = in_time(link.open(Some(&[]))).await?.1.cluster_id;
        self.broker.submit(name, MirrorCommand::Store { config, source_cluster_id, is_update }).await?;
        Ok(Altered::default())
    }

    async fn transition(
        &self,
        mirror: &Mirror,
        patterns: &[String],
        transition: Transition,
    ) -> Result<Altered, ApiError> {
        match transition {
            Transition::Pause | Transition::Resume if patterns.is_empty() => {
                self.broker
                    .submit(&mirror.name, MirrorCommand::SetPaused(transition == Transition::Pause))
                    .await?;
            }
            Transition::Resume if mirror.is_paused => {
                return Err(invalid("The whole mirror is paused; resume it without topics."));
            }
            Transition::Promote { quiet_period_ms } if quiet_period_ms > MAX_QUIET_PERIOD_MS => {
                return Err(invalid("The quiet period is at most one hour."));
            }
            Transition::Promote { .. } | Transition::Stop | Transition::Recover { truncate: true }
                if patterns.is_empty() =>
            {
                return Err(invalid("Name the topics; `.*` matches all."));
            }
            _ => {}
        }
        let (image, compiled) = (self.broker.metadata.image(), Patterns::new(patterns).map_err(invalid)?);
        let mut matched: BTreeMap<_, _> =
            image.topics_of_mirror(&mirror.name).iter().map(|it| (it.0.name.to_string(), it.0.id)).collect();
        matched.retain(|name, _| patterns.is_empty() || compiled.matches(name));
        // A misspelled name must not leave one topic of a transaction behind.
        if let Some(index) = compiled.unused(matched.keys()).first() {
            let message = format!("No topic of the mirror matches {:?}.", patterns[*index]);
            return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message));
        }
        let command = MirrorCommand::Transition { topics: matched.values().copied().collect(), transition };
        Ok(Altered {
            warnings: self.broker.submit(&mirror.name, command).await?,
            topics: matched.into_keys().collect(),
            left_out: Vec::new(),
        })
    }
}
