//! Turns an administrator's action into commands for the controller.

use super::Mirrors;
use super::link::Link;
use super::topics::Selection;
use ottla_client::mirror::{Altered, ExistingTopics, MirrorAction, Patterns, Properties};
use ottla_core::controller::{ApiError, MirrorCommand, Transition};
use ottla_core::diagnostics::Examples;
use ottla_core::metadata::MirrorImage;
use ottla_core::metadata::record::Mirror;
use ottla_core::mirror::{not_found, shared_history};
use ottla_types::{ErrorCode, TopicIdPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Shorter than the time for which a client waits.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(20);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_QUIET_PERIOD_MS: u64 = 3_600_000;

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

async fn in_time<T>(request: impl Future<Output = Result<T, ApiError>>) -> Result<T, ApiError> {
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
        let (selection, _) = link.select(&survey, false);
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
        })
    }

    async fn start_topics(
        &self,
        mirror: &MirrorImage,
        patterns: Vec<String>,
        existing: ExistingTopics,
    ) -> Result<Altered, ApiError> {
        let compiled = Patterns::new(&patterns).map_err(invalid)?;
        Patterns::new(&[&mirror.record.started[..], &patterns].concat()).map_err(invalid)?;
        let link = Link::new(self.broker.clone(), &mirror.record, Arc::default())?;
        let (survey, image) = (in_time(link.survey(None)).await?, self.broker.metadata.image());
        let (mut topics, mut demoted) = (Vec::new(), Selection::new());
        for (name, theirs) in
            survey.topics().filter(|(name, _)| compiled.matches(name) && link.config.selects_topic(name))
        {
            let local = image
                .topic_by_name(name)
                .filter(|it| image.mirror_topic(it.id).is_none_or(|it| it.is_writable()));
            let shared = local.and_then(|it| {
                shared_history(&image, it, &link.cluster_id, theirs.id, survey.origins.get(name), existing)
            });
            if let Some(here) = local
                .map(|it| it.partitions.len())
                .filter(|here| shared.is_some() && *here > theirs.leaders.len())
            {
                let message = format!(
                    "Topic {name} has {here} partitions here; add the missing ones at the source first."
                );
                return Err(ApiError::new(ErrorCode::PolicyViolation, message));
            }
            demoted.extend(shared.map(|shared| (name.clone(), Some(shared))));
            topics.push(name.clone());
        }
        let unused = compiled.unused(topics.iter()).into_iter();
        let mut warnings: Vec<_> = unused
            .map(|index| format!("no selectable topic of the source matches {:?} yet", patterns[index]))
            .collect();
        match self.unshared_offsets(&demoted).await {
            Some(lost) if existing == ExistingTopics::Truncate => warnings.push(format!("discarding {lost}")),
            Some(lost) => {
                let message = format!(
                    "Only this cluster has {lost}. Save those records if you need them, then add --truncate."
                );
                return Err(ApiError::new(ErrorCode::PolicyViolation, message));
            }
            None => {}
        }
        let readmitted = mirror.retired.iter().filter(|name| compiled.matches(name)).cloned().collect();
        link.submit(MirrorCommand::Start { patterns, readmitted }).await?;
        warnings.extend(link.sync(&survey, demoted).await?);
        warnings.extend(link.sync_acls(&survey).await?);
        let (selection, left_out) = link.select(&survey, false);
        warnings.extend(left_out.into_iter().chain(link.sync(&survey, selection).await?));
        let image = self.broker.metadata.image();
        let has_ended = |name: &String| {
            let copy =
                image.mirror_topic(image.topic_id(name)?).filter(|it| it.record.mirror == link.name)?;
            Some(copy.record.has_ended())
        };
        let stopped =
            topics.iter().filter(|name| has_ended(name) == Some(true) && existing == ExistingTopics::Align);
        warnings.extend(stopped.map(|name| {
            format!(
                "topic {name} stays writable; only --truncate undoes its stop, and discards its later records"
            )
        }));
        topics.retain(|name| has_ended(name) == Some(false));
        Ok(Altered { topics, warnings })
    }

    /// Names the offsets that a failback is known to discard. The leaders check again once they are read-only.
    async fn unshared_offsets(&self, demoted: &Selection) -> Option<String> {
        let (image, mut ends) = (self.broker.metadata.image(), BTreeMap::new());
        for shared in demoted.values().flatten() {
            let Some(topic) = image.topic(shared.topic_id) else { continue };
            for index in 0..topic.partitions.len() {
                let id = TopicIdPartition { topic_id: topic.id, partition: index as i32 };
                ends.insert(id, (&topic.name, shared.ends.get(index).map_or(0, |it| it.offset)));
            }
        }
        let mut local = self.broker.lag.high_watermarks(ends.keys().copied().collect()).await;
        local.retain(|id, end| *end > ends[id].1);
        let ranges = local.iter().map(|(id, end)| {
            format!("offsets {} to {} of {}-{}", ends[id].1, end - 1, ends[id].0, id.partition)
        });
        (!local.is_empty()).then(|| ranges.collect::<Examples>().to_string())
    }
}
