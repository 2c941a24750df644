//! The procedures that an administrator follows with the main topic.

use super::applications::Applications;
use super::link::Link;
use super::producer;
use crate::coverage::Path;
use crate::invariants::mirrors::copy::is_prefix;
use crate::invariants::mirrors::stop::transactions_are_whole;
use crate::workload::maintenance::request_deletion;
use crate::workload::session::sleep_ms;
use ottla_types::BrokerId;
use ottla_types::mirror::MirrorState::{Draining, Failed, Mirroring, Paused, Stopped};
use ottla_types::mirror::{ExistingTopics, HandoverRequest, Intent, MirrorAction, Step};
use rand::{random_bool, random_range};

/// Longer than any fault can stall a producer.
const LONG_QUIET_PERIOD_MS: u64 = 60_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outage {
    None,
    Sites,
    /// Only the first broker, which supervises a drain, still reaches the source.
    Leaders,
}

impl Link {
    /// Interrupts the copy in some ways, after which it must catch up again.
    pub async fn disturb(&self) {
        if random_bool(0.7) {
            self.alter(MirrorAction::Pause { topics: self.topics() }, &[Paused]).await;
            sleep_ms(random_range(200..2_500)).await;
            if random_bool(0.6) {
                self.delete_source_records().await;
            }
            self.alter(MirrorAction::Resume { topics: self.topics() }, &[Mirroring]).await;
        }
        if random_bool(0.4) {
            self.alter(
                MirrorAction::Promote { topics: self.topics(), quiet_period_ms: LONG_QUIET_PERIOD_MS },
                &[Draining],
            )
            .await;
            sleep_ms(random_range(0..1_000)).await;
            self.alter(MirrorAction::CancelPromotion { topics: self.topics() }, &[Mirroring]).await;
            self.stage.count(Path::MirrorPromotionCancelled);
        }
        self.catch_up().await;
    }

    /// The new log start offset is mostly beyond the copy, and may be within a batch or a transaction.
    async fn delete_source_records(&self) {
        let offsets = self.map(|copy, source| random_range((copy.end() - 3).max(0)..=source.end()));
        let mut session = self.stage.session(self.site.other());
        for (target, offset) in self.stage.targets(session.site, self.topic).iter().zip(offsets) {
            let Some((leader, _)) = session.leader(target).await else { continue };
            let error = request_deletion(&leader, target, offset).await;
            tracing::info!(target.id.partition, offset, ?error, "deleted records at the source");
        }
    }

    /// The drain may begin while the source is still written, and the copy mostly lacks the last records.
    pub async fn promote(&self, intent: Intent, mut applications: Applications) {
        let promote = |quiet_period_ms| MirrorAction::Promote { topics: self.topics(), quiet_period_ms };
        if random_bool(0.4) {
            self.alter(promote(LONG_QUIET_PERIOD_MS), &[Draining]).await;
        }
        let outage = [Outage::None, Outage::Sites, Outage::Leaders, Outage::Leaders][random_range(0..4)];
        self.set_outage(outage);
        sleep_ms(random_range(100..800)).await;
        applications.finish(&self.stage).await;
        self.map(|copy, source| copy.promised_end = Some(source.end()));
        let position = self.reposition().await;
        let request = HandoverRequest { fence_source: random_bool(0.3), ..self.request(intent) };
        let end_outage = async {
            sleep_ms(random_range(0..2_000)).await;
            self.set_outage(Outage::None);
        };
        tokio::join!(self.hand_over(request, Step::Done), end_outage);
        assert!(self.is_in(&[Stopped]), "a finished handover has left a partition read-only");
        self.map(|copy, source| transactions_are_whole(copy, source));
        self.set_outage(Outage::Sites);
        self.await_positions(position).await;
        self.set_outage(Outage::None);
        if intent == Intent::Switch {
            assert!(
                self.all(|_, source| !source.is_writable()),
                "a finished switch has left the source writable"
            );
            self.stage.count(Path::MirrorSwitched);
        }
    }

    /// Writes to the copy while the source stays in use, and discards those records.
    pub async fn drill(&self) {
        self.hand_over(self.request(Intent::Drill), Step::Test).await;
        let target = self.stage.targets(self.site, self.topic).remove(0);
        let writer = tokio::spawn(producer::run_plain(self.stage.session(self.site), target));
        sleep_ms(random_range(0..600)).await;
        writer.abort();
        self.truncate().await;
        self.catch_up().await;
        self.stage.count(Path::MirrorDrilled);
    }

    /// Stops the copy while the source is out of reach and still written, mostly within a transaction.
    pub async fn fail_over(&self, mut applications: Applications) {
        if random_bool(0.8) {
            let is_open = || !self.all(|copy, _| copy.transactions().first_open().is_none());
            self.stage.until("an open transaction in the copy", is_open).await;
        }
        self.set_outage(if random_bool(0.8) { Outage::Sites } else { Outage::None });
        self.map(|copy, _| copy.promised_end = None);
        if random_bool(0.5) {
            self.hand_over(self.request(Intent::Failover), Step::Done).await;
        }
        self.alter(MirrorAction::Stop { topics: self.topics() }, &[Stopped]).await;
        sleep_ms(random_range(0..800)).await;
        applications.finish(&self.stage).await;
        self.set_outage(Outage::None);
    }

    /// Turns the former source into the copy. The administrator agrees to a truncation only if one is needed.
    pub async fn fail_back(&self) {
        if self.all(|copy, source| is_prefix(copy, source)) {
            self.send(MirrorAction::Start { topics: self.topics(), existing: ExistingTopics::Align }).await;
        }
        self.truncate().await;
    }

    /// A partition fails if it has a record that the administrator has not seen, such as a late marker.
    pub async fn truncate(&self) {
        self.map(|copy, _| copy.may_truncate = true);
        self.alter(
            MirrorAction::Start { topics: self.topics(), existing: ExistingTopics::Truncate },
            &[Mirroring, Failed],
        )
        .await;
        self.alter(MirrorAction::Recover { topics: self.topics(), truncate: true }, &[Mirroring]).await;
    }

    pub fn set_outage(&self, outage: Outage) {
        tracing::info!(?outage, "the link between the sites changes");
        let brokers = (1..=self.stage.brokers).map(BrokerId);
        let cut_off = brokers.filter(|id| outage == Outage::Sites || outage == Outage::Leaders && id.0 > 1);
        self.stage.requests.lock().cut_off = cut_off.map(|id| (self.site, id)).collect();
    }
}
