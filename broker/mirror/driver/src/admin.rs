//! Turns an administrator's action into commands for the controller.

use super::Mirrors;
use super::link::Link;
use ottla_client::mirror::{Altered, MirrorAction, MirrorConfig, Patterns, Properties};
use ottla_controller::MirrorCommand;
use ottla_metadata::Image;
use ottla_metadata::record::Mirror;
use ottla_mirror_core::{Transition, not_found};
use ottla_types::mirror::{HandoverMode, HandoverReport, HandoverRequest, Intent};
use ottla_types::{ApiError, ErrorCode, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Shorter than the time for which a client waits.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(20);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

pub(super) async fn in_time<T>(request: impl Future<Output = Result<T, ApiError>>) -> Result<T, ApiError> {
    within(SOURCE_TIMEOUT, request).await
}

pub(super) async fn within<T>(
    limit: Duration,
    request: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    let late =
        || ApiError::new(ErrorCode::NetworkException, format!("the source: no response within {limit:?}"));
    tokio::time::timeout(limit, Box::pin(request)).await.unwrap_or_else(|_| Err(late()))
}

/// An action has no report, so its blockers become an error.
pub(super) fn unless_blocked(report: HandoverReport) -> Result<Altered, ApiError> {
    if !report.blockers.is_empty() {
        return Err(ApiError::new(ErrorCode::PolicyViolation, report.blockers.join("\n")));
    }
    Ok(Altered {
        topics: report.handover.topics.into_iter().collect(),
        warnings: report.warnings,
        left_out: Vec::new(),
    })
}

/// The topics of a mirror that match one of `patterns`, or all if there is none.
pub(super) fn matching(
    image: &Image,
    mirror: &str,
    patterns: &[String],
) -> Result<BTreeMap<String, TopicId>, ApiError> {
    let compiled = Patterns::new(patterns).map_err(invalid)?;
    let mut matched: BTreeMap<_, _> =
        image.topics_of_mirror(mirror).iter().map(|(topic, _)| (topic.name.to_string(), topic.id)).collect();
    matched.retain(|name, _| patterns.is_empty() || compiled.matches(name));
    // A misspelled name must not leave one topic of a transaction behind.
    if let Some(index) = compiled.unused(matched.keys()).first() {
        let message = format!("No topic of the mirror matches {:?}.", patterns[*index]);
        return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message));
    }
    Ok(matched)
}

impl Mirrors {
    /// Patterns are matched against this broker's topics, which must include all that the caller has seen.
    pub(super) async fn confirm_metadata(&self) -> Result<(), ApiError> {
        if self.broker.metadata.confirm(CONFIRM_TIMEOUT).await {
            Ok(())
        } else {
            Err(ApiError::new(ErrorCode::NotController, "no active controller has answered"))
        }
    }

    pub async fn alter(
        &self,
        name: &str,
        action: MirrorAction,
        consent: Option<&str>,
    ) -> Result<Altered, ApiError> {
        self.confirm_metadata().await?;
        let mirror = self.broker.metadata.image().mirrors().get(name).cloned().ok_or_else(not_found);
        let run = HandoverRequest { mode: HandoverMode::Run, ..HandoverRequest::default() };
        let (patterns, transition) = match action {
            MirrorAction::Create { config } => return self.store(name, config, false).await,
            MirrorAction::Update { config } => return self.store(&mirror?.record.name, config, true).await,
            MirrorAction::Start { topics, existing } => {
                return self.start_topics(&mirror?, topics, existing, consent).await;
            }
            MirrorAction::Delete {} => {
                let warnings = self.remainder(&mirror?).await;
                self.broker.submit(name, MirrorCommand::Delete).await?;
                return Ok(Altered { warnings, ..Altered::default() });
            }
            // This action cannot say whether its caller accepts stopped topics, so they only get a warning.
            MirrorAction::Promote { topics, quiet_period_ms } => {
                let request = HandoverRequest {
                    intent: Some(Intent::Move),
                    topics,
                    quiet_period_ms,
                    accept_stopped: true,
                    ..run
                };
                return unless_blocked(self.begin_drain(&mirror?, &request).await?);
            }
            MirrorAction::Stop { topics } => {
                return unless_blocked(self.advance(&mirror?, &HandoverRequest { topics, ..run }).await?);
            }
            MirrorAction::Pause { topics } => (topics, Transition::Pause),
            MirrorAction::Resume { topics } => (topics, Transition::Resume),
            MirrorAction::Recover { topics, truncate } => (topics, Transition::Recover { truncate }),
            MirrorAction::CancelPromotion { topics } => (topics, Transition::CancelPromotion),
        };
        self.transition(&mirror?.record, &patterns, transition, consent).await
    }

    async fn store(&self, name: &str, config: Properties, is_update: bool) -> Result<Altered, ApiError> {
        MirrorConfig::check_new(&config).map_err(|reason| ApiError::new(ErrorCode::InvalidConfig, reason))?;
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
        consent: Option<&str>,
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
            Transition::Recover { truncate: true } if patterns.is_empty() => {
                return Err(invalid("Name the topics; `.*` matches all."));
            }
            _ => {}
        }
        let image = self.broker.metadata.image();
        let matched = matching(&image, &mirror.name, patterns)?;
        let mut topics: Vec<TopicId> = matched.values().copied().collect();
        let mut warnings = Vec::new();
        if transition == (Transition::Recover { truncate: true }) {
            // A topic that fails from now on is not covered by the consent.
            topics.retain(|id| {
                image
                    .mirror_topic(*id)
                    .is_some_and(|copy| copy.partitions.values().any(|it| it.failure.is_some()))
            });
            warnings = unless_blocked(self.check_recovery(&image, &topics, consent).await)?.warnings;
        }
        warnings.extend(
            self.broker.submit(&mirror.name, MirrorCommand::Transition { topics, transition }).await?,
        );
        Ok(Altered { warnings, topics: matched.into_keys().collect(), left_out: Vec::new() })
    }
}
