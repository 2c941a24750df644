//! Records the grants and ends of restart permits. The rules are in [`crate::permit`].

use super::draft::Draft;
use super::{Controller, ControllerResult, Reply};
use crate::permit::{self, AcquirePermit, ImageView, PermitPolicy, PermitReply, PermitView, Verdict};
use ottla_metadata::record::{EndPermit, GrantPermit, PermitEndCause};
use ottla_metadata::{Image, PartitionImage, Permit, TopicImage};
use ottla_types::{BrokerId, ErrorCode, broker_key};

/// The maximum lifetime of a permit.
pub const MAX_PERMIT_MS: i64 = 24 * 3_600_000;

/// The setting that lets brokers of one rack hold permits together. It has one value for the whole cluster.
pub(super) const SAME_RACK: &str = "ottla.permit.same.rack";

/// How long a stopping broker waits for a permit whose holder is not stopping, in milliseconds.
const UNUSED_PERMIT_GRACE_MS: u64 = 5_000;

impl Controller {
    pub(super) fn acquire_permit(&mut self, now_ms: u64, request: &AcquirePermit) -> ControllerResult {
        let mut revoked = self.revoke_unused_permits(now_ms, request);
        self.observe_permits(now_ms);
        let ControllerResult { records, reply } = self.decide_permit(now_ms, request);
        revoked.records.extend(records);
        ControllerResult { reply, ..revoked }
    }

    /// Revoking is safe, because a holder that begins to stop later asks again and then waits for its turn.
    fn revoke_unused_permits(&mut self, now_ms: u64, request: &AcquirePermit) -> ControllerResult {
        let mut draft = self.draft();
        let requester = self
            .sessions
            .get_mut(request.broker)
            .filter(|session| request.is_stopping && session.epoch == request.broker_epoch);
        if requester.is_some_and(|session| {
            now_ms >= *session.stopping_since_ms.get_or_insert(now_ms) + UNUSED_PERMIT_GRACE_MS
        }) {
            for held in self.image.permits().values().filter(|held| self.image.is_active(held.broker_id)) {
                let holder =
                    self.sessions.get(held.broker_id).filter(|session| session.epoch == held.broker_epoch);
                if holder.is_some_and(|session| session.has_heartbeat && session.stopping_since_ms.is_none())
                {
                    draft.push(end_record(held, PermitEndCause::Expired));
                }
            }
        }
        self.finish(draft, Reply::Done)
    }

    fn permit_policy(&self, request: &AcquirePermit) -> PermitPolicy {
        let configured = self.config.permit_policy;
        PermitPolicy {
            single_replica: request.single_replica.unwrap_or(configured.single_replica),
            same_rack: self.image.broker_config(broker_key!(SAME_RACK), BrokerId::NONE, &self.config.file),
            ..configured
        }
    }

    fn decide_permit(&mut self, now_ms: u64, request: &AcquirePermit) -> ControllerResult {
        let policy = self.permit_policy(request);
        let decision = self.with_view(&self.image, |view| permit::decide(view, &policy, request));
        let (broker_epoch, overridden) = match decision {
            Verdict::NotNeeded => return ControllerResult::reply(Reply::Permit(PermitReply::NotNeeded)),
            Verdict::Held { epoch } => return self.renew_permit(now_ms, request, epoch),
            Verdict::Refuse(reasons) => return self.refuse_permit(request, &policy, reasons),
            Verdict::Grant { broker_epoch, overridden } => (broker_epoch, overridden),
        };
        if request.dry_run {
            return ControllerResult::reply(Reply::Permit(PermitReply::Granted { epoch: 0, overridden }));
        }
        let mut draft = self.draft();
        if let Some(earlier) = self.image.permits().get(&request.broker) {
            draft.push(end_record(earlier, PermitEndCause::Released));
        }
        let epoch = self.image.last_permit_epoch() + 1;
        draft.push(GrantPermit {
            broker_id: request.broker.0,
            broker_epoch: broker_epoch.0,
            permit_epoch: epoch,
            duration_ms: request.duration_ms.clamp(1, MAX_PERMIT_MS),
            forced: request.force && !overridden.is_empty(),
            reason: request.reason.clone(),
        });
        let outcome = self.finish(draft, Reply::Permit(PermitReply::Granted { epoch, overridden }));
        self.observe_permits(now_ms);
        outcome
    }

    /// Restarts the lifetime of a permit that is requested again.
    fn renew_permit(&mut self, now_ms: u64, request: &AcquirePermit, epoch: i64) -> ControllerResult {
        let reply = Reply::Permit(PermitReply::Held { epoch });
        let held = self.image.permits().get(&request.broker).filter(|held| held.epoch == epoch).cloned();
        let Some(held) = held.filter(|_| !request.dry_run) else { return ControllerResult::reply(reply) };
        let duration_ms = request.duration_ms.clamp(1, MAX_PERMIT_MS);
        let mut draft = self.draft();
        draft.push(GrantPermit {
            broker_id: held.broker_id.0,
            broker_epoch: held.broker_epoch.0,
            permit_epoch: epoch,
            duration_ms,
            forced: held.forced,
            reason: held.reason,
        });
        let outcome = self.finish(draft, reply);
        self.permit_deadlines.renew(now_ms, epoch, duration_ms.unsigned_abs());
        outcome
    }

    /// Grants or renews a forced permit for every unfenced broker, for a full cluster shutdown.
    pub(super) fn permit_all(&mut self, now_ms: u64, duration_ms: i64, reason: &str) -> ControllerResult {
        let duration_ms = duration_ms.clamp(1, MAX_PERMIT_MS);
        let mut draft = self.draft();
        let mut last = self.image.last_permit_epoch();
        let mut held = Vec::new();
        for broker in self.image.brokers().values().filter(|broker| !broker.fenced) {
            let earlier = self.image.permits().get(&broker.id);
            let permit_epoch = match earlier.filter(|permit| permit.broker_epoch == broker.epoch) {
                Some(permit) => {
                    held.push(permit.epoch);
                    permit.epoch
                }
                None => {
                    if let Some(earlier) = earlier {
                        draft.push(end_record(earlier, PermitEndCause::Released));
                    }
                    last += 1;
                    last
                }
            };
            draft.push(GrantPermit {
                broker_id: broker.id.0,
                broker_epoch: broker.epoch.0,
                permit_epoch,
                duration_ms,
                forced: true,
                reason: reason.to_owned(),
            });
        }
        let outcome = self.finish(draft, Reply::PermitAll);
        for epoch in held {
            self.permit_deadlines.renew(now_ms, epoch, duration_ms.unsigned_abs());
        }
        self.observe_permits(now_ms);
        outcome
    }

    pub(super) fn release_permit(&mut self, now_ms: u64, broker: BrokerId, epoch: i64) -> ControllerResult {
        let Some(held) = self.image.permits().get(&broker).filter(|held| held.epoch == epoch).cloned() else {
            return ControllerResult::reply(Reply::ReleasePermit(Err(ErrorCode::ResourceNotFound.into())));
        };
        let mut draft = self.draft();
        draft.push(end_record(&held, PermitEndCause::Released));
        let outcome = self.finish(draft, Reply::ReleasePermit(Ok(())));
        self.observe_permits(now_ms);
        outcome
    }

    /// Ends the permits that have expired or whose holders have caught up.
    pub(super) fn end_permits(&self, now_ms: u64, draft: &mut Draft) {
        let permits: Vec<Permit> = draft.image.permits().values().cloned().collect();
        for held in permits {
            let view =
                PermitView { holder: held.broker_id, broker_epoch: held.broker_epoch, epoch: held.epoch };
            let expired = self.permit_deadlines.has_expired(now_ms, held.epoch);
            if let Some(cause) = self.with_view(&draft.image, |image| permit::end(image, &view, expired)) {
                draft.push(end_record(&held, cause));
            }
        }
    }

    /// Synchronizes the deadlines with the image's permits.
    pub(super) fn observe_permits(&mut self, now_ms: u64) {
        let permits = self.image.permits().values();
        let durations = permits.map(|permit| (permit.epoch, permit.duration_ms.max(0) as u64));
        self.permit_deadlines.observe(now_ms, durations);
    }

    pub(super) fn permit_remaining_ms(&self, now_ms: u64, epoch: i64) -> u64 {
        self.permit_deadlines.remaining_ms(now_ms, epoch)
    }

    fn with_view<T>(&self, image: &Image, action: impl FnOnce(&ImageView<'_>) -> T) -> T {
        let min_insync =
            |topic: &TopicImage| self.config.topic_policy(image, &topic.name).min_insync_replicas;
        let is_disk_full = |broker, partition: &PartitionImage| self.is_disk_full(broker, partition);
        action(&ImageView::new(image, &min_insync).with_full_disks(&is_disk_full))
    }
}

fn end_record(permit: &Permit, cause: PermitEndCause) -> EndPermit {
    EndPermit { broker_id: permit.broker_id.0, permit_epoch: permit.epoch, cause: cause as i32 }
}
