//! Observes both clusters for a handover, and submits the change that [`ottla_mirror_core::handover`] decides.

use super::Mirrors;
use super::admin::{invalid, matching, within};
use super::link::{Link, text};
use super::reports::Question;
use super::status::Description;
use super::topics::{Scope, Survey};
use ottla_client::mirror::Patterns;
use ottla_controller::MirrorCommand;
use ottla_metadata::MirrorImage;
use ottla_mirror_core::handover::{self, Facts, Plan, SourceFacts, current_step};
use ottla_mirror_core::not_found;
use ottla_types::ApiError;
use ottla_types::mirror::{HandoverMode, HandoverReport, HandoverRequest, Intent};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const MAX_QUIET_PERIOD_MS: u64 = 3_600_000;
/// A handover that can do without the source waits this long for its first response.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Shorter than the time for which a client waits.
const OBSERVATION_TIMEOUT: Duration = Duration::from_secs(12);
/// The time that the leaders of a new copy get to reach the source.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(250);

type Surveyed = Result<(Arc<Link>, Survey), String>;

impl Mirrors {
    pub async fn hand_over(&self, name: &str, request: &HandoverRequest) -> Result<HandoverReport, ApiError> {
        self.confirm_metadata().await?;
        let mirror = self.broker.metadata.image().mirrors().get(name).cloned().ok_or_else(not_found)?;
        if (request.mode, request.intent) == (HandoverMode::Check, Some(Intent::Failback)) {
            return self.try_failback(&mirror, &request.topics).await;
        }
        self.advance(&mirror, request).await
    }

    /// The controller refuses the change if the handovers are no longer those of `mirror`.
    pub(super) async fn advance(
        &self,
        mirror: &MirrorImage,
        request: &HandoverRequest,
    ) -> Result<HandoverReport, ApiError> {
        let plan = self.plan(mirror, request).await?;
        self.carry_out(mirror, request, plan).await
    }

    /// Like [`Self::advance`], for a caller that cannot follow a wait. A wait that lasts is a blocker, and is not stored.
    pub(super) async fn begin_drain(
        &self,
        mirror: &MirrorImage,
        request: &HandoverRequest,
    ) -> Result<HandoverReport, ApiError> {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        let mut plan = self.plan(mirror, request).await?;
        while plan.report.waiting_for.is_some()
            && plan.report.blockers.is_empty()
            && Instant::now() < deadline
        {
            tokio::time::sleep(LEADER_POLL_INTERVAL).await;
            plan = self.plan(mirror, request).await?;
        }
        if let Some(reason) = plan.report.waiting_for.take() {
            plan.report.blockers.push(format!("{reason}; try again"));
        }
        self.carry_out(mirror, request, plan).await
    }

    async fn plan(&self, mirror: &MirrorImage, request: &HandoverRequest) -> Result<Plan, ApiError> {
        if request.topics.is_empty() {
            return Err(invalid("Name the topics; `.*` matches all."));
        }
        if request.quiet_period_ms > MAX_QUIET_PERIOD_MS {
            return Err(invalid("The quiet period is at most one hour."));
        }
        Box::pin(self.observe(mirror, request, |facts| handover::check(request, facts))).await
    }

    async fn carry_out(
        &self,
        mirror: &MirrorImage,
        request: &HandoverRequest,
        plan: Plan,
    ) -> Result<HandoverReport, ApiError> {
        let Plan { mut report, change } = plan;
        if request.mode == HandoverMode::Check || !report.blockers.is_empty() {
            return Ok(report);
        }
        if let Some(change) = change {
            let command = MirrorCommand::HandOver(Box::new(change));
            report.warnings.extend(self.broker.submit(&mirror.record.name, command).await?);
            report.has_begun = true;
        }
        let image = self.broker.metadata.image();
        report.handover.step = current_step(&report.handover, &image);
        Ok(report)
    }

    /// Names what only the source has. A mirror without topics has taken nothing over.
    pub(super) async fn remainder(&self, mirror: &MirrorImage) -> Vec<String> {
        if !self.broker.metadata.image().has_mirror_ended(&mirror.record.name) {
            return Vec::new();
        }
        let request = HandoverRequest {
            intent: Some(Intent::Move),
            topics: vec![".*".to_owned()],
            ..HandoverRequest::default()
        };
        Box::pin(self.observe(mirror, &request, handover::remainder))
            .await
            .unwrap_or_else(|error| vec![text(error)])
    }

    async fn observe<T>(
        &self,
        mirror: &MirrorImage,
        request: &HandoverRequest,
        decide: impl FnOnce(&Facts<'_>) -> T,
    ) -> Result<T, ApiError> {
        let name = &mirror.record.name;
        let patterns = Patterns::new(&request.topics).map_err(invalid)?;
        let began = Instant::now();
        let surveyed = self.survey_for(name, request).await;
        let waited = began.elapsed();
        let Description { mut status, unmirrored: last_unmirrored, unknown_starts } =
            self.describe_with(&mirror.record, Some(Question::Unmirrored)).await;
        let image = self.broker.metadata.image();
        let mut selected: BTreeSet<_> = matching(&image, name, &request.topics)?.into_keys().collect();
        selected.retain(|name| status.topics.binary_search_by_key(&name, |topic| &topic.name).is_ok());
        let mut unmirrored = surveyed
            .as_ref()
            .ok()
            .map(|(_, survey)| survey.unmirrored(&image).into_keys().collect())
            .or(last_unmirrored);
        if let Some(names) = &mut unmirrored {
            names.retain(|name| patterns.matches(name));
        }
        let mut source = match surveyed {
            Ok((link, survey)) if is_promotion(request) => {
                within(OBSERVATION_TIMEOUT, link.source_facts(&survey, request, &selected, &mut status))
                    .await
                    .map_err(text)
            }
            Ok((link, _)) => {
                let unserved = link.await_leaders(&selected, PROBE_TIMEOUT).await.err().map(text);
                Ok(SourceFacts { unserved, ..SourceFacts::default() })
            }
            Err(error) => Err(error),
        };
        // A source that is slow to list its topics is not lost while it serves the records.
        let has_timed_out = source.is_err() && waited >= PROBE_TIMEOUT;
        if request.intent.is_none() && has_timed_out && handover::is_source_serving(&status, &selected) {
            source = Ok(SourceFacts::default());
        }
        Ok(decide(&Facts {
            image: &image,
            mirror,
            status: &status,
            selected,
            unmirrored,
            unknown_starts,
            source,
            new_id: rand::random(),
        }))
    }

    async fn survey_for(&self, mirror: &str, request: &HandoverRequest) -> Surveyed {
        if request.mode == HandoverMode::Cancel
            || matches!(request.intent, Some(Intent::Drill | Intent::Failover))
        {
            return Err("the source was not asked".to_owned());
        }
        let link = self.link(mirror).map_err(text)?;
        let needs_source = request.fence_source || request.intent == Some(Intent::Switch);
        let limit = if needs_source { OBSERVATION_TIMEOUT } else { PROBE_TIMEOUT };
        let discover = async {
            // One broker of the source may have just closed its connections.
            let survey = match link.survey(None).await {
                Ok(survey) => survey,
                Err(_) => link.survey(None).await?,
            };
            // A promotion includes the topics that the supervisor has not found yet.
            let (selection, _) = link.select(&survey, Scope::New);
            if request.mode == HandoverMode::Run && is_promotion(request) && !selection.is_empty() {
                link.sync_acls(&survey).await?;
                link.sync(&survey, selection).await?;
            }
            Ok(survey)
        };
        let survey = within(limit, discover).await.map_err(text)?;
        Ok((link, survey))
    }
}

fn is_promotion(request: &HandoverRequest) -> bool {
    matches!(request.intent, Some(Intent::Move | Intent::Switch))
}
