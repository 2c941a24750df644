//! The work that one broker does for a whole mirror: topics, settings, ACLs, the source's identity and drains.
//!
//! Two supervisors may overlap for a moment, because the controller checks each command against its own state.

use super::link::{Link, text};
use super::reports::Freshness;
use super::source_ends::SourceEnds;
use super::topics::{Scope, Survey};
use ottla_controller::MirrorCommand;
use ottla_metadata::record::MirrorPhase;
use ottla_metadata::{Image, MirrorTopicImage};
use ottla_mirror_core::handover::left_at_source;
use ottla_mirror_core::{Demand, Discovery, Drain, Supervision, Transition, check_topic};
use ottla_types::mirror::{Failure, FailureCause, MirrorState};
use ottla_types::{ApiError, ErrorCode, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(2);
const DRAIN_INTERVAL: Duration = Duration::from_millis(150);
const MAX_WARNINGS: usize = 200;
/// A drill that is never ended must not fill the disks.
const MAX_COMPACTION_HOLD_MS: i64 = 86_400_000;

#[derive(Debug, Default)]
pub(super) struct Findings {
    pub source_error: Option<String>,
    pub warnings: BTreeSet<String>,
    pub ends: SourceEnds,
    /// The last result of [`Survey::unmirrored`].
    pub unmirrored: Option<BTreeMap<String, usize>>,
    pub groups_at_source: Vec<String>,
    /// The reason why `groups_at_source` may be incomplete.
    pub groups_error: Option<String>,
}

impl Findings {
    pub fn all_warnings(&self) -> impl Iterator<Item = String> {
        let unchecked =
            self.groups_error.iter().map(|error| format!("groups may have members at the source: {error}"));
        self.warnings.iter().cloned().chain(left_at_source(self.groups_at_source.iter())).chain(unchecked)
    }
}

pub(super) struct Supervisor {
    pub link: Arc<Link>,
    pub drains: BTreeMap<u64, Drain>,
    /// The time since which each promotion has had all its records.
    pub complete_since: BTreeMap<u64, Freshness>,
    supervision: Supervision,
    logged: BTreeMap<TopicId, MirrorState>,
    lasting_warnings: Vec<String>,
}

pub(super) async fn run(link: Arc<Link>) {
    let (metadata, me) = (&link.broker.metadata, link.broker.config.node_id);
    let is_mine =
        |image: &Image| image.data_brokers().find(|it| it.is_active()).is_some_and(|it| it.id == me);
    let is_draining = |image: &Image| {
        image.topics_of_mirror(&link.name).iter().any(|it| it.1.record.phase() == MirrorPhase::Draining)
    };
    loop {
        metadata.wait_until(is_mine).await;
        let mut supervisor = Supervisor {
            link: link.clone(),
            drains: BTreeMap::new(),
            complete_since: BTreeMap::new(),
            supervision: Supervision::default(),
            logged: BTreeMap::new(),
            lasting_warnings: Vec::new(),
        };
        while is_mine(&metadata.image()) {
            supervisor.log_states();
            let result = supervisor.round().await;
            supervisor.conclude(result).await;
            tokio::time::sleep(DRAIN_INTERVAL).await;
            let pause = link.refresh_interval(&metadata.image()).min(INTERVAL).saturating_sub(DRAIN_INTERVAL);
            _ = tokio::time::timeout(pause, metadata.wait_until(is_draining)).await;
        }
        *link.observed.findings.lock() = None;
    }
}

impl Supervisor {
    pub fn note<R>(&self, change: impl FnOnce(&mut Findings) -> R) -> R {
        change(self.link.observed.findings.lock().get_or_insert_default())
    }

    async fn round(&mut self) -> Result<(), ApiError> {
        let image = self.link.broker.metadata.image();
        let Some(mirror) = image.mirrors().get(&self.link.name).map(|it| &it.record) else { return Ok(()) };
        let names: Vec<_> =
            image.topics_of_mirror(&mirror.name).iter().map(|it| it.0.name.to_string()).collect();
        self.resume_compaction(&image).await?;
        let survey = self.link.survey(Some(&names)).await?;
        self.check_topics(&image, &survey).await?;
        self.record_reversals(&image, &survey).await?;
        let complete = self.watch_ends(&image, &survey).await;
        let demand = Demand {
            size: names.len() + mirror.started.len(),
            refresh_interval_ms: self.link.refresh_interval(&image).as_millis() as u64,
            is_paused: mirror.is_paused,
            ends_drain: !complete.is_empty(),
        };
        if let Some(discovery) = self.supervision.due(demand, self.link.now_ms()) {
            self.discover(discovery == Discovery::Full).await?;
            self.supervision.complete(discovery, demand, self.link.now_ms());
        }
        // A producer may have woken up meanwhile.
        let complete = if complete.is_empty() { complete } else { self.watch_ends(&image, &survey).await };
        for (promotion, version) in complete {
            self.link.submit(MirrorCommand::EndDrain { promotion, version }).await?;
        }
        Ok(())
    }

    async fn conclude(&self, result: Result<(), ApiError>) {
        if let Some(error) = result.clone().err().filter(|it| it.code == ErrorCode::InconsistentClusterId) {
            let image = self.link.broker.metadata.image();
            let topics: Vec<_> = image.topics_of_mirror(&self.link.name).into_iter().map(|it| it.1).collect();
            _ = self.fail(&topics, Failure::new(FailureCause::OtherCluster, text(error))).await;
        }
        let (mirror, error) = (&self.link.name, result.err().map(text));
        match (self.note(|it| std::mem::replace(&mut it.source_error, error.clone())), error) {
            (None, Some(error)) => {
                tracing::warn!(mirror, error, "a mirror cannot follow its source, and will retry")
            }
            (Some(_), None) => tracing::info!(mirror, "a mirror follows its source again"),
            _ => {}
        }
    }

    async fn check_topics(&mut self, image: &Image, survey: &Survey) -> Result<(), ApiError> {
        let mut objections = Vec::new();
        for (topic, copy) in image.topics_of_mirror(&self.link.name) {
            let found = survey.metadata.topic(&topic.name).map(|it| (it.id, it.leaders.len()));
            if let Err(objection) = check_topic(&copy.record, copy.partitions.len(), found) {
                objections.push((topic.id, objection));
            }
        }
        for (topic, failure) in self.supervision.judge(objections, self.link.now_ms()) {
            self.fail(image.mirror_topic(topic).as_slice(), failure).await?;
        }
        Ok(())
    }

    async fn resume_compaction(&self, image: &Image) -> Result<(), ApiError> {
        let due_ms = self.link.broker.clock.wall_ms() - MAX_COMPACTION_HOLD_MS;
        let mut due = image.topics_of_mirror(&self.link.name);
        due.retain(|(_, copy)| copy.record.is_compaction_held && copy.record.stopped_ms < due_ms);
        if !due.is_empty() {
            let topics = due.iter().map(|(topic, _)| topic.id).collect();
            self.link
                .submit(MirrorCommand::Transition { topics, transition: Transition::ResumeCompaction })
                .await?;
        }
        Ok(())
    }

    async fn record_reversals(&self, image: &Image, survey: &Survey) -> Result<(), ApiError> {
        let mut found = image.topics_of_mirror(&self.link.name);
        found.retain(|(topic, copy)| {
            copy.record.has_ended()
                && !copy.record.is_reversed
                && survey.has_reversed(&topic.name, &copy.record)
        });
        if !found.is_empty() {
            let topics = found.iter().map(|it| it.0.id).collect();
            self.link.submit(MirrorCommand::Transition { topics, transition: Transition::Reversed }).await?;
        }
        Ok(())
    }

    async fn fail(&self, topics: &[&MirrorTopicImage], failure: Failure) -> Result<(), ApiError> {
        let is_new = |it: &MirrorTopicImage| {
            it.partitions.values().any(|it| it.to_failure().as_ref() != Some(&failure))
        };
        let topics: Vec<_> = topics
            .iter()
            .filter(|it| !it.record.has_ended() && is_new(it))
            .map(|it| it.record.id())
            .collect();
        if !topics.is_empty() {
            self.link
                .submit(MirrorCommand::Transition { topics, transition: Transition::Fail(failure) })
                .await?;
        }
        Ok(())
    }

    async fn discover(&mut self, is_full: bool) -> Result<(), ApiError> {
        let survey = self.link.survey(None).await?;
        let (selection, mut warnings) =
            self.link.select(&survey, if is_full { Scope::All } else { Scope::New });
        if is_full {
            // Records must not become readable before the ACLs that protect them.
            let mut lasting = self.link.sync_acls(&survey).await?;
            lasting.extend(self.link.sync(&survey, selection).await?);
            self.lasting_warnings = lasting;
        } else if !selection.is_empty() {
            warnings.extend(self.link.sync_acls(&survey).await?);
            warnings.extend(self.link.sync(&survey, selection).await?);
        }
        let warnings: BTreeSet<_> =
            warnings.into_iter().chain(self.lasting_warnings.clone()).take(MAX_WARNINGS).collect();
        let before = self.note(|it| std::mem::replace(&mut it.warnings, warnings.clone()));
        for warning in warnings.difference(&before) {
            tracing::warn!(mirror = self.link.name, warning, "a mirror leaves something out");
        }
        let unmirrored = survey.unmirrored(&self.link.broker.metadata.image());
        self.note(|findings| findings.unmirrored = Some(unmirrored));
        Ok(())
    }

    fn log_states(&mut self) {
        let (image, mirror, before) =
            (self.link.broker.metadata.image(), &self.link.name, std::mem::take(&mut self.logged));
        for (topic, copy) in image.topics_of_mirror(mirror) {
            let Some(worst) = copy.mirrored().min_by_key(|it| it.state()) else { continue };
            let (state, name) = (worst.state(), &*topic.name);
            self.logged.insert(topic.id, state);
            match (before.get(&topic.id), worst.partition.to_failure()) {
                (Some(known), _) if *known == state => {}
                (_, Some(failure)) => {
                    let (partition, remedy) = (worst.partition.partition, failure.remedy(mirror, name));
                    tracing::error!(
                        mirror,
                        topic = name,
                        partition,
                        cause = failure.message,
                        remedy,
                        "a mirror partition has failed"
                    );
                }
                (Some(_), None) => {
                    tracing::info!(mirror, topic = name, %state, "a mirror topic has changed its state")
                }
                (None, None) => {}
            }
        }
    }
}
