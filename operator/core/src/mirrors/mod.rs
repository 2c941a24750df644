//! Plans the next request for a Mirror, and reports its progress.
//!
//! Invariants:
//! - No request discards records or turns a writable topic into a copy.
//! - A failover, a pause and a deletion precede everything that needs the source or a Secret.
//! - A Mirror outside its Cluster's namespace changes nothing and learns nothing.

mod patterns;
mod progress;
mod promotion;
mod settings;
mod status;
#[cfg(test)]
mod tests;
mod topics;

pub use promotion::HandoverPlan;
pub use settings::secret_names;
pub use status::events;
pub use topics::MirroredTopics;

use crate::decoding;
use crate::dependent::{ClusterState, Dependent};
use crate::mirror::{Mirror, MirrorStatus};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use ottla_types::mirror::{ExistingTopics, MirrorAction, MirrorState, MirrorStatus as Described, Properties};
use promotion::Promotions;
use settings::Settings;
use status::{Reason, Verdict};
use std::collections::{BTreeMap, BTreeSet};

/// The observations on which the plans of one Cluster are based.
#[derive(Default)]
pub struct MirrorsView {
    pub mirrors: Vec<Described>,
    /// Each of [`secret_names`] from the Cluster's namespace, or the error of reading it.
    pub secrets: BTreeMap<String, Result<Secret, String>>,
    /// The principals whose ACLs belong to a User.
    pub principals: BTreeSet<String>,
}

/// The next step for one Mirror.
#[derive(Debug, Clone, PartialEq)]
pub struct MirrorPlan {
    pub action: Option<MirrorAction>,
    /// Empty if there is an action. [`MirrorPlan::record`] takes the result of each.
    pub handovers: Vec<HandoverPlan>,
    /// The finalizer is added before the action, and removed afterwards.
    pub needs_finalizer: bool,
    /// The status to write if the action succeeds.
    pub status: MirrorStatus,
}

/// Topics that become read-only at the source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fence {
    pub config: Properties,
    /// The address may lead the operator to another cluster than the brokers, which must stay untouched.
    pub cluster_id: String,
    pub topics: Vec<String>,
}

#[must_use]
pub fn plan(mirror: &Mirror, cluster: ClusterState<'_, &MirrorsView>) -> MirrorPlan {
    let status = status::carried_over(mirror);
    let mut plan =
        MirrorPlan { action: None, handovers: Vec::new(), needs_finalizer: mirror.has_finalizer(), status };
    let verdict = match cluster {
        _ if mirror.is_of_team() => {
            plan.release(Reason::NotAllowed, "a Mirror must be in the namespace of its Cluster")
        }
        ClusterState::Missing => plan.release(Reason::ClusterMissing, &mirror.missing_cluster_message()),
        ClusterState::Terminating => plan.release(Reason::ClusterMissing, "the Cluster is being deleted"),
        ClusterState::Unreachable(why) => Reason::ClusterUnreachable.because(why),
        ClusterState::Paused(why) => Reason::Paused.because(why),
        ClusterState::Up(view) => {
            let described = view.mirrors.iter().find(|it| it.name == mirror.name_any());
            let decided = match described {
                _ if mirror.is_deleted() => Ok(plan.delete(mirror, described)),
                Some(described) => plan.update(mirror, described, view),
                None => plan.create(mirror, view),
            };
            decided.unwrap_or_else(|problem| problem)
        }
    };
    status::conclude(&mut plan.status, mirror, &verdict);
    plan
}

impl MirrorPlan {
    /// Replaces the outcome after a fence or a request has failed.
    pub fn refuse(&mut self, mirror: &Mirror, message: &str) {
        let before = status::carried_over(mirror);
        self.needs_finalizer = true;
        self.status.secret_version = before.secret_version;
        self.status.promotions.retain(|it| it.done || before.promotions.contains(it));
        status::conclude(&mut self.status, mirror, &Reason::Refused.because(message));
    }

    fn release(&mut self, reason: Reason, message: &str) -> Verdict {
        self.needs_finalizer = false;
        reason.because(message)
    }

    fn send(&mut self, action: MirrorAction, message: impl Into<String>) -> Verdict {
        (self.action, self.needs_finalizer) = (Some(action), true);
        Reason::Changing.because(message)
    }

    fn delete(&mut self, mirror: &Mirror, described: Option<&Described>) -> Verdict {
        let (action, message) = match described.filter(|_| mirror.has_finalizer()) {
            None => (None, ""),
            Some(it) if it.topics.is_empty() || has_stopped(it) => {
                (Some(MirrorAction::Delete {}), "deleted the mirror")
            }
            Some(_) => (
                Some(MirrorAction::Pause { topics: Vec::new() }),
                "paused the mirror; its topics stay read-only",
            ),
        };
        self.action = action;
        self.release(Reason::Deleting, message)
    }

    fn create(&mut self, mirror: &Mirror, view: &MirrorsView) -> Result<Verdict, Verdict> {
        self.status.started = None;
        if self.status.source_cluster_id.is_some() {
            let message =
                "the mirror was deleted outside the operator; delete this resource, or apply it anew";
            return Err(Reason::Missing.because(message));
        }
        check_spec(mirror)?;
        if mirror.spec.promote.iter().any(|entry| entry.force) {
            return Err(Reason::Invalid
                .because("spec.promote: force would stop a new mirror before it has copied anything"));
        }
        if mirror.spec.paused {
            return Ok(Reason::Paused.because("spec.paused is set"));
        }
        let Settings { config, secret_version } = Settings::new(mirror, view)?;
        self.status.secret_version = secret_version;
        Ok(self.send(MirrorAction::Create { config }, "created the mirror"))
    }

    fn update(
        &mut self,
        mirror: &Mirror,
        described: &Described,
        view: &MirrorsView,
    ) -> Result<Verdict, Verdict> {
        self.needs_finalizer = true;
        progress::report(&mut self.status, described);
        let promotions = Promotions::observe(mirror, described, &mut self.status);
        if let Some(verdict) = promotions.fail_over(self) {
            return Ok(verdict);
        }
        if mirror.spec.paused && !described.is_paused {
            return Ok(self.send(MirrorAction::Pause { topics: Vec::new() }, "paused the mirror"));
        }
        check_spec(mirror)?;
        if mirror.spec.paused {
            return Ok(Reason::Paused.because("spec.paused is set"));
        }
        let settings = match Settings::new(mirror, view) {
            // The Secret may be deleted along with a source that is no longer needed.
            Err(_) if has_stopped(described) => return Ok(progress::health(described)),
            settings => settings?,
        };
        if let Some(verdict) = self.configure(mirror, described, &settings) {
            return Ok(verdict);
        }
        self.handovers = promotions.moves(&self.status, &settings.config);
        Ok(progress::health(described))
    }

    /// New exclusions take effect before anything more is copied.
    fn configure(&mut self, mirror: &Mirror, described: &Described, settings: &Settings) -> Option<Verdict> {
        if self.status.secret_version != settings.secret_version || settings.differ_from(described) {
            self.status.secret_version.clone_from(&settings.secret_version);
            return Some(
                self.send(MirrorAction::Update { config: settings.config.clone() }, "updated the settings"),
            );
        }
        if described.is_paused {
            return Some(self.send(MirrorAction::Resume { topics: Vec::new() }, "resumed the mirror"));
        }
        // A repeated start would bring back topics that were deleted after their promotion.
        let mut topics = mirror.spec.topics.include.clone();
        topics.retain(|pattern| !described.started.iter().any(|it| it == pattern || it == ".*"));
        if topics.is_empty() {
            self.status.started = Some(mirror.spec.topics.clone());
            return None;
        }
        let message = format!("started copying {}", topics.join(", "));
        Some(self.send(MirrorAction::Start { topics, existing: ExistingTopics::Keep }, message))
    }
}

/// True if the mirror has topics, and all are writable.
fn has_stopped(described: &Described) -> bool {
    described.topics.iter().map(|topic| topic.state()).min() == Some(MirrorState::Stopped)
}

fn check_spec(mirror: &Mirror) -> Result<(), Verdict> {
    if let Some(error) = decoding::spec_error(mirror) {
        return Err(Reason::Invalid.because(error));
    }
    let spec = &mirror.spec;
    let selections = [("topics", &spec.topics), ("groups", &spec.groups), ("acls", &spec.acls)];
    let lists = selections.into_iter().flat_map(|(field, it)| [(field, &it.include), (field, &it.exclude)]);
    for (field, list) in lists.chain(spec.promote.iter().map(|entry| ("promote", &entry.topics))) {
        if let Some(pattern) = list.iter().find(|pattern| patterns::compile(pattern).is_none()) {
            let message =
                format!("spec.{field}: {pattern:?} is not a regular expression; `.*` matches any text");
            return Err(Reason::Invalid.because(message));
        }
    }
    Ok(())
}
