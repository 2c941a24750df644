//! Starts topics, including the writable ones that a failback turns into copies.

use super::Mirrors;
use super::admin::{in_time, invalid, unless_blocked};
use super::link::Link;
use super::source_facts::unanswered;
use super::topics::{Scope, Selection, Survey};
use ottla_client::OffsetSpec;
use ottla_client::mirror::{Altered, ExistingTopics, Patterns};
use ottla_controller::MirrorCommand;
use ottla_metadata::{ConfigResource, Image, MirrorImage};
use ottla_mirror_core::shared_history;
use ottla_types::mirror::settings::RETENTION;
use ottla_types::mirror::{HandoverReport, Intent, Step};
use ottla_types::{ApiError, ErrorCode, TopicPartition};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Mirrors {
    pub(super) async fn start_topics(
        &self,
        mirror: &MirrorImage,
        patterns: Vec<String>,
        existing: ExistingTopics,
        consent: Option<&str>,
    ) -> Result<Altered, ApiError> {
        let compiled = Patterns::new(&patterns).map_err(invalid)?;
        Patterns::new(&[&mirror.record.started[..], &patterns].concat()).map_err(invalid)?;
        let link = Link::new(self.broker.clone(), &mirror.record, Arc::default())?;
        let (survey, image) = (in_time(link.survey(None)).await?, self.broker.metadata.image());
        let (mut topics, mut demoted) = find_topics(&link, &survey, &image, &compiled, existing)?;
        let unused = compiled.unused(topics.iter()).into_iter();
        let mut warnings: Vec<_> = unused
            .map(|index| format!("no selectable topic of the source matches {:?} yet", patterns[index]))
            .collect();
        let checked = self
            .check_failback(&image, &survey, &mut demoted, existing == ExistingTopics::Truncate, consent)
            .await?;
        warnings.extend(unless_blocked(checked)?.warnings);
        in_time(read_starts(&survey, &mut demoted)).await?;
        let reversed: Vec<_> =
            demoted.keys().filter(|name| survey.origins.contains_key(*name)).cloned().collect();
        let undone: BTreeSet<_> = demoted
            .iter()
            .filter(|(_, shared)| shared.as_ref().is_some_and(|shared| shared.undoes_stop(&image)))
            .map(|(name, _)| name.clone())
            .collect();
        let readmitted = mirror.retired.iter().filter(|name| compiled.matches(name)).cloned().collect();
        link.submit(MirrorCommand::Start { patterns, readmitted }).await?;
        warnings.extend(link.sync(&survey, demoted).await?);
        warnings.extend(link.sync_acls(&survey).await?);
        let (selection, left_out) = link.select(&survey, Scope::Start);
        warnings.extend(left_out.into_iter().chain(link.sync(&survey, selection).await?));
        let (before, image) = (image, self.broker.metadata.image());
        warnings.extend(restored(&before, &image, &reversed));
        let has_ended = |name: &String| {
            let copy = image.mirror_topic_by_name(name).filter(|it| it.record.mirror == link.name)?;
            Some(copy.record.has_ended())
        };
        let stopped =
            topics.iter().filter(|name| has_ended(name) == Some(true) && existing == ExistingTopics::Align);
        warnings.extend(stopped.map(|name| {
            format!(
                "topic {name} stays writable; only --truncate undoes its stop, and discards its later records"
            )
        }));
        let others = topics.extract_if(.., |name| has_ended(name) != Some(false));
        let (copied_back, mut left_out): (Vec<_>, Vec<_>) =
            others.partition(|name| survey.is_mirrored_back(name));
        if topics.is_empty() && !copied_back.is_empty() {
            warnings.push("the source copies the matching topics from this cluster".to_owned());
            left_out.extend(copied_back);
        }
        if existing != ExistingTopics::Keep {
            warnings.extend(self.abort_transactions(&topics).await);
        }
        if !undone.is_empty() {
            warnings.extend(self.link(&link.name)?.restore_positions(&survey, &undone).await);
        }
        Ok(Altered { topics, warnings, left_out })
    }

    /// The dry run of a start that truncates.
    pub(super) async fn try_failback(
        &self,
        mirror: &MirrorImage,
        patterns: &[String],
    ) -> Result<HandoverReport, ApiError> {
        let compiled = Patterns::new(patterns).map_err(invalid)?;
        let link = self.link(&mirror.record.name)?;
        let survey = in_time(link.survey(None)).await?;
        let image = self.broker.metadata.image();
        let (_, mut demoted) = find_topics(&link, &survey, &image, &compiled, ExistingTopics::Truncate)?;
        let mut report = self.check_failback(&image, &survey, &mut demoted, true, None).await?;
        if demoted.is_empty() {
            report
                .blockers
                .push("no matching topic is writable here, and shares records with the source".to_owned());
        }
        report.handover.intent = Intent::Failback;
        report.handover.step = Step::Align;
        report.handover.topics = demoted.into_keys().collect();
        Ok(report)
    }
}

/// Returns the source's matching topics, and those of them that are to become copies although they are writable.
fn find_topics(
    link: &Link,
    survey: &Survey,
    image: &Image,
    compiled: &Patterns,
    existing: ExistingTopics,
) -> Result<(Vec<String>, Selection), ApiError> {
    let (mut topics, mut demoted) = (Vec::new(), Selection::new());
    for (name, theirs) in
        survey.topics().filter(|(name, _)| compiled.matches(name) && link.config.selects_topic(name))
    {
        let local = image
            .topic_by_name(name)
            .filter(|it| image.mirror_topic(it.id).is_none_or(|it| it.is_writable()));
        let shared = local.and_then(|it| {
            shared_history(image, it, &link.cluster_id, theirs.id, survey.origins.get(name), existing)
        });
        if let Some(here) = local
            .map(|it| it.partitions.len())
            .filter(|here| shared.is_some() && *here > theirs.leaders.len())
        {
            let message = format!(
                "Topic {name} has {here} partitions here; add the missing ones at the source first. After a \
                 drill, delete the topic here instead, and repeat the command to copy it anew."
            );
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        demoted.extend(shared.map(|shared| (name.clone(), Some(shared))));
        topics.push(name.clone());
    }
    Ok((topics, demoted))
}

/// Adds the source's log start offsets to the topics that are reversed.
async fn read_starts(survey: &Survey, demoted: &mut Selection) -> Result<(), ApiError> {
    let mut partitions = Vec::new();
    for (name, shared) in &*demoted {
        let count = shared.as_ref().filter(|it| it.starts.is_empty()).map_or(0, |it| it.ends.len() as i32);
        partitions.extend((0..count).map(|index| TopicPartition::new(name, index)));
    }
    let starts = survey.offsets(&partitions, OffsetSpec::Earliest).await;
    for at in partitions {
        if let Some(Some(shared)) = demoted.get_mut(&at.topic) {
            shared.starts.push(starts[&at].map_err(|code| unanswered(&at, code))?);
        }
    }
    Ok(())
}

/// Names the ACLs and retention settings that a reversal has brought. The source may have missed later changes.
fn restored(before: &Image, after: &Image, reversed: &[String]) -> Vec<String> {
    let added = after.acls().iter().filter(|acl| !reversed.is_empty() && !before.acls().contains(acl));
    let mut warnings: Vec<_> = added
        .map(|acl| format!("ACL {acl} is new here; remove it at the source if it was revoked"))
        .collect();
    for name in reversed {
        let resource = ConfigResource::topic(name);
        warnings.extend(RETENTION.into_iter().filter_map(|key| {
            let (old, new) = (before.config(&resource)?.get(key)?, after.config(&resource)?.get(key)?);
            (old != new).then(|| format!("topic {name}: {key} was {old} here, and is now the source's {new}"))
        }));
    }
    warnings
}
