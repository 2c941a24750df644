//! Finds out what this broker may do in the bucket; see [`ottla_bucket::owner`].

use super::checkpoints::Age;
use super::rollback::Sightings;
use super::{Failure, Tier};
use futures::future;
use ottla_bucket::owner::{self, Standing};
use ottla_bucket::{Bucket, TierError, probe};
use ottla_controller::TierCommand;
use ottla_metadata::Image;
use ottla_metadata::record::BucketClaim;
use ottla_node::network::LogLimit;
use ottla_replication::replicas::topic_settings::is_cleanup_paused;
use ottla_types::backup::PeerRequest;
use std::sync::Arc;
use tokio::time::sleep;

const IS_A_COPY: &str = "the cluster was restored or recovered, and its original may still be running";
const IS_OUTDATED: &str =
    "the cluster was started from old snapshots of its volumes, or a copy of it is running";
const IS_SUPERSEDED: &str = "another cluster owns its folder in the bucket";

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
    /// An outage does not change this, but a bucket that is gone, emptied or rolled back does.
    rights: Rights,
    pub failure: Failure,
    pub checkpoints: Sightings,
    is_probed: bool,
}

impl Tier {
    pub(super) fn rights(&self) -> Rights {
        self.access.lock().rights
    }

    /// True if the bucket answers, and is known to be that of this cluster.
    pub(super) fn has_passed_check(&self) -> bool {
        !self.has_failed_check() && self.rights() != Rights::Unknown
    }

    pub(super) fn has_failed_check(&self) -> bool {
        self.access.lock().failure.0.is_some()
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
            self.access.lock().failure.record(clock.now_ms(), &checked);
            self.report_access().await;
            let pause_ms = match (checked, self.rights()) {
                (Err(_), _) => self.access.lock().failure.pause_ms(clock.now_ms()),
                (Ok(()), Rights::Unknown) => 0,
                (Ok(()), _) => self.settings.check_interval_ms(),
            };
            let until_ms = clock.now_ms() + pause_ms;
            sleep(self.settings.tick()).await;
            while clock.now_ms() < until_ms && self.broker.metadata.image().bucket_claim() == claim.as_ref() {
                sleep(self.settings.tick()).await;
            }
        }
    }

    /// A broker that alone cannot use the bucket hands its leaderships and duties to the others. A failure of this
    /// step is made up for after the next check.
    async fn report_access(&self) {
        let broker = self.broker.config.node_id;
        let image = self.broker.metadata.image();
        let has_access = if image.is_locked_out(broker) {
            if self.has_failed_check() {
                return;
            }
            true
        } else {
            let has_failed = self.access.lock().failure.lasting(self.broker.clock.now_ms()).is_some();
            let matters = image.supports_backups() && image.tiered_topics().next().is_some();
            if !(has_failed && matters && self.another_has_access(&image).await) {
                return;
            }
            tracing::warn!("other brokers can use the bucket, so this one hands its leaderships to them");
            false
        };
        let _ = self.submit(TierCommand::ReportAccess { broker, has_access }).await;
    }

    async fn another_has_access(&self, image: &Image) -> bool {
        let others = image.data_brokers().filter(|it| it.is_active() && it.id != self.broker.config.node_id);
        let asked: Vec<_> = others.map(|other| self.ask(other.id, PeerRequest::CheckAccess {})).collect();
        future::join_all(asked).await.iter().any(Result::is_ok)
    }

    /// Answers [`PeerRequest::CheckAccess`]. The last check may be a minute old.
    pub(super) async fn show_access(&self) -> Result<(), TierError> {
        owner::latest(&*self.bucket, self.broker.metadata.image().bucket_root()).await?;
        if self.has_failed_check() {
            Err(TierError::unavailable("the bucket has failed its check"))
        } else {
            Ok(())
        }
    }

    pub(super) fn set_rights(&self, rights: Rights) {
        if std::mem::replace(&mut self.access.lock().rights, rights) == rights {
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
                self.look_for_other_backups().await?;
            }
            let is_needed = image.tiered_topics().next().is_some() || !image.retired_tiers().is_empty();
            if is_needed && self.has_current_metadata() {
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
        let _turn = self.probing.lock().await;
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
