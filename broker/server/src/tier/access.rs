//! Finds out what this broker may do in the bucket; see [`ottla_tier::owner`].

use super::checkpoints::Age;
use super::rollback::Sightings;
use super::{Failure, Tier};
use crate::network::LogLimit;
use crate::replicas::topic_settings::is_cleanup_paused;
use ottla_core::controller::TierCommand;
use ottla_core::metadata::Image;
use ottla_core::metadata::record::BucketClaim;
use ottla_tier::owner::{self, Standing};
use ottla_tier::{Bucket, TierError, probe};
use std::sync::Arc;
use tokio::time::sleep;

const IS_A_COPY: &str = "the cluster was restored or recovered, and its original may still be running";
const IS_OUTDATED: &str =
    "the cluster was started from old snapshots of its volumes, or a copy of it is running";
const IS_SUPERSEDED: &str = "another cluster owns its folder in the bucket";
/// For a nearly full volume, a check that has not ended within this time counts as an outage, like a lasting failure.
const OVERDUE_AFTER_MS: u64 = 10_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Rights {
    /// Nothing shows yet that this is the cluster's bucket, so an absent object means nothing.
    #[default]
    Unknown,
    /// The broker neither changes the bucket nor relies on it to keep further records, for this reason.
    ReadOnly(&'static str),
    Owner(u32),
}

impl Rights {
    pub const fn owner(self) -> Option<u32> {
        if let Self::Owner(number) = self { Some(number) } else { None }
    }
}

#[derive(Debug, Default)]
pub(super) struct Access {
    /// An outage does not change this, but a bucket that is gone, emptied or rolled back does. It is thus `None` at a
    /// broker that has started during an outage.
    rights: Option<Rights>,
    /// Since this time, a nearly full volume has waited for the end of a check.
    awaited_since_ms: Option<u64>,
    pub failure: Failure,
    pub checkpoints: Sightings,
    is_probed: bool,
}

impl Tier {
    pub(super) fn rights(&self) -> Rights {
        self.access.lock().rights.unwrap_or_default()
    }

    /// True if local records may be deleted once their leader has uploaded them. Until the bucket has answered, the
    /// metadata says whether the cluster owns it.
    pub(super) fn may_rely_on_bucket(&self) -> bool {
        let rights = self.access.lock().rights;
        match rights {
            Some(rights) => rights.owner().is_some(),
            None => self.broker.metadata.image().valid_bucket_claim().is_some_and(|claim| claim.is_confirmed),
        }
    }

    /// True if the bucket answers, and is known to be that of this cluster.
    pub(super) fn has_passed_check(&self) -> bool {
        !self.has_failed_check() && self.rights() != Rights::Unknown
    }

    pub(super) fn has_failed_check(&self) -> bool {
        self.access.lock().failure.0.is_some()
    }

    /// True during an outage, in which a nearly full volume cannot wait for a confirmation. Only a check tells an outage
    /// from a loss of everything, so this also asks for one.
    pub(super) fn may_delete_unconfirmed(&self) -> bool {
        let now_ms = self.broker.clock.now_ms();
        let is_outage = {
            let mut access = self.access.lock();
            let awaited_since_ms = *access.awaited_since_ms.get_or_insert(now_ms);
            access.failure.lasting(now_ms).is_some() || now_ms >= awaited_since_ms + OVERDUE_AFTER_MS
        };
        // A check changes the rights before it records its failure, so they are read afterwards.
        is_outage && self.may_rely_on_bucket()
    }

    pub(super) async fn watch_access(self: Arc<Self>) {
        static LIMIT: LogLimit = LogLimit::new();
        let clock = self.broker.clock;
        // An earlier image may lack a later claim, or the recovery that has ended it.
        while !self.broker.registration.is_active_in(&self.broker.metadata.image()) {
            sleep(self.settings.tick()).await;
        }
        loop {
            let image = self.broker.metadata.image();
            let claim = image.bucket_claim().cloned();
            let checked = self.check_access(&image).await.map(|rights| self.set_rights(rights));
            drop(image);
            if checked == Err(TierError::NoBucket) {
                self.set_rights(Rights::Unknown);
            }
            if let Err(error) = &checked
                && let Some(suppressed) = LIMIT.pass()
            {
                tracing::error!(%error, suppressed, "cannot use the bucket; records stay on the disks until it works");
            }
            self.record_check(&checked);
            let pause_ms = match (checked, self.rights()) {
                (Err(_), _) => self.access.lock().failure.pause_ms(clock.now_ms()),
                (Ok(()), Rights::Unknown) => 0,
                (Ok(()), _) => self.settings.check_interval_ms(),
            };
            let until_ms = clock.now_ms() + pause_ms;
            sleep(self.settings.tick()).await;
            while clock.now_ms() < until_ms
                && self.broker.metadata.image().bucket_claim() == claim.as_ref()
                && self.access.lock().awaited_since_ms.is_none()
            {
                sleep(self.settings.tick()).await;
            }
        }
    }

    fn record_check(&self, checked: &Result<(), TierError>) {
        let mut access = self.access.lock();
        access.awaited_since_ms = None;
        access.failure.record(self.broker.clock.now_ms(), checked);
    }

    pub(super) fn set_rights(&self, rights: Rights) {
        if self.access.lock().rights.replace(rights) == Some(rights) {
            return;
        }
        match rights {
            Rights::Unknown => {}
            Rights::ReadOnly(reason) => {
                tracing::warn!(reason, "the bucket is only read; see `ottla cluster take-over`")
            }
            Rights::Owner(number) => tracing::info!(owner = number, "the bucket is ready for tiered topics"),
        }
        self.has_work.notify_one();
    }

    async fn check_access(&self, image: &Image) -> Result<Rights, TierError> {
        let Some(claim) = image.bucket_claim() else {
            // A drill may have credentials that cannot write.
            if !image.awaits_restore(&self.broker.config.static_settings) {
                self.probe().await?;
            }
            let is_needed = image.tiered_topics().next().is_some() || !image.retired_tiers().is_empty();
            if is_needed && self.is_first_broker() {
                self.submit(TierCommand::Claim { number: 1, is_forced: false }).await?;
            }
            return Ok(Rights::Unknown);
        };
        let is_valid = image.valid_bucket_claim().is_some();
        let standing = if is_valid && !claim.is_confirmed && self.is_first_broker() {
            self.confirm_claim(claim).await?
        } else {
            // A drill has no number, and needs only some owner. The first one is gone if the bucket was once lost.
            let is_drill = claim.number == 0;
            let number =
                if is_drill { owner::latest(&*self.bucket, &claim.root).await? } else { claim.number };
            owner::standing(&*self.bucket, &claim.root, number, claim.token).await?
        };
        match standing {
            Standing::Absent if claim.is_confirmed || claim.number == 0 => {
                self.set_rights(Rights::Unknown);
                Err(TierError::Unavailable(format!(
                    "the bucket lacks this cluster's objects below {}/owners: ottla.tier.url must lead every broker to the same, unchanged bucket",
                    claim.root
                )))
            }
            _ if !is_valid || standing == Standing::Superseded => {
                // This includes a cluster that was recovered from a backup without its first claim.
                if image.bucket_lineage().is_none() {
                    let owner = owner::latest(&*self.bucket, &claim.root).await?;
                    self.submit(TierCommand::Inherit { owner }).await?;
                }
                Ok(Rights::ReadOnly(if is_valid { IS_SUPERSEDED } else { IS_A_COPY }))
            }
            Standing::Owner if claim.is_confirmed => match self.age_of(claim).await? {
                Age::Current => self.probe().await.map(|()| Rights::Owner(claim.number)),
                Age::Outdated => Ok(Rights::ReadOnly(IS_OUTDATED)),
                Age::Unknown => Ok(self.rights()),
            },
            _ => Ok(Rights::Unknown),
        }
    }

    pub(super) async fn probe(&self) -> Result<(), TierError> {
        if !self.access.lock().is_probed {
            let folder = format!("probes/{}-{}", self.broker.dirs.cluster_id(), self.broker.config.node_id);
            // The same name in each attempt leaves only one object if the right to delete is missing.
            probe::run(&*self.bucket, &folder, self.broker.registration.epoch().0.cast_unsigned()).await?;
            self.access.lock().is_probed = true;
        }
        Ok(())
    }

    /// Only one broker writes the token. If each did, brokers with different buckets would not notice.
    pub(super) async fn confirm_claim(&self, claim: &BucketClaim) -> Result<Standing, TierError> {
        self.probe().await?;
        let standing = owner::claim(&*self.bucket, &claim.root, claim.number, claim.token).await?;
        if standing == Standing::Owner {
            self.submit(TierCommand::ConfirmClaim { token: claim.token }).await?;
        }
        Ok(standing)
    }

    /// Asks the bucket whether this cluster is its owner at this moment.
    pub(super) async fn check_ownership(&self) -> Result<(), TierError> {
        let claim = self.broker.metadata.image().valid_bucket_claim().cloned();
        let claim = claim.ok_or_else(|| TierError::unavailable(IS_A_COPY))?;
        match owner::standing(&*self.bucket, &claim.root, claim.number, claim.token).await? {
            Standing::Owner => Ok(()),
            Standing::Superseded | Standing::Absent => Err(TierError::unavailable(IS_SUPERSEDED)),
        }
    }

    pub(super) fn is_cleanup_paused(&self) -> bool {
        is_cleanup_paused(&self.broker.metadata.image(), &self.broker.config)
    }

    pub(super) async fn delete_as_owner(&self, names: Vec<String>) -> Result<(), TierError> {
        if names.is_empty() {
            return Ok(());
        }
        self.check_ownership().await?;
        Ok(self.bucket.delete(names).await?)
    }
}
