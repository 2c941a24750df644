//! Describes the backup to the health check and to Prometheus.

use crate::Tier;
use crate::access::Rights;
use ottla_bucket::TierError;
use ottla_metadata::diagnostics::Examples;
use ottla_metadata::{ConfigSource, Image, feature};
use ottla_types::backup::{self, BackupReport};
use ottla_types::{BrokerId, is_internal_topic, topic_key};

/// With the default interval, a moment is overdue after the half hour that the alert waits too.
const OVERDUE_INTERVALS: u64 = 30;
/// A new cluster names the other backups in its bucket for this long.
const NOTICE_MS: u64 = 86_400_000;

impl Tier {
    pub(super) fn note_expectation(&self) {
        let (image, now_ms) = (self.broker.metadata.image(), self.broker.clock.now_ms());
        let is_expected = image.has_backups() && !matches!(self.rights(), Rights::ReadOnly(_));
        let mut since_ms = self.backup.expected_since_ms.lock();
        *since_ms = is_expected.then(|| since_ms.unwrap_or(now_ms));
        // A broker that is catching up sees old moments begin.
        if self.has_current_metadata() {
            self.backup.sightings.lock().observe(image.moments().begun, image.moments().published, now_ms);
        }
    }

    /// Before the first moment, this is the time for which one has been expected.
    pub(crate) fn moment_age_ms(&self) -> Option<u64> {
        let since_ms = (*self.backup.expected_since_ms.lock())?;
        let (moments, now) = (self.broker.metadata.image().moments(), self.broker.clock.now());
        Some(match moments.published {
            0 => now.now_ms.saturating_sub(since_ms),
            _ => {
                let by_calendar = (now.wall_ms - moments.published_time).max(0).unsigned_abs();
                self.backup.sightings.lock().age_ms(now.now_ms).unwrap_or(by_calendar)
            }
        })
    }

    /// A cluster that begins empty beside a backup may have been meant to continue it.
    pub async fn look_for_other_backups(&self) -> Result<(), TierError> {
        let image = self.broker.metadata.image();
        let is_new =
            image.bucket_claim().is_none() && !image.awaits_restore(&self.broker.config.static_settings);
        if !is_new || self.backup.other_backups.lock().is_some() {
            return Ok(());
        }
        let mut roots = self.find_roots().await?;
        roots.retain(|root| root != image.cluster_id());
        if !roots.is_empty() {
            tracing::warn!(
                clusters = roots.join(", "),
                "the bucket has the backup of another cluster, which this one does not continue; see docs/operate/restore.md"
            );
        }
        *self.backup.other_backups.lock() = Some((self.broker.clock.now_ms(), roots));
        Ok(())
    }

    pub(crate) fn backup_report(&self, is_visible: impl Fn(&str) -> bool) -> BackupReport {
        let image = self.broker.metadata.image();
        let now_ms = self.broker.clock.now_ms();
        let moments = image.moments();
        let overdue_ms = OVERDUE_INTERVALS * self.settings.backup_interval_ms.max(1_000);
        // A cluster that was stopped needs a while for its first moment.
        let has_had_time =
            self.backup.expected_since_ms.lock().is_some_and(|since_ms| now_ms > since_ms + overdue_ms / 10);
        let others = self.backup.other_backups.lock().clone();
        let others = others.filter(|(at_ms, roots)| {
            now_ms < at_ms + NOTICE_MS && !roots.iter().any(|it| it == image.bucket_root())
        });
        let unprotected = self.is_first_broker().then(|| self.unprotected(&image, &is_visible)).flatten();
        BackupReport {
            uses_bucket: image.tiered_topics().next().is_some(),
            moment: (moments.published > 0 && image.has_backups()).then_some(moments.published_time),
            overdue_seconds: self
                .moment_age_ms()
                .filter(|age_ms| *age_ms > overdue_ms && has_had_time)
                .map(|ms| ms / 1_000),
            held_by: self.backup.held_by.lock().as_ref().map(|obstacle| obstacle.describe(&is_visible)),
            unprotected,
            other_backups: others.map(|(_, roots)| roots).unwrap_or_default(),
        }
    }

    /// Names the topics that lack a backup although nobody has turned it off, and says why.
    fn unprotected(&self, image: &Image, is_visible: impl Fn(&str) -> bool) -> Option<String> {
        let file = &self.broker.config.static_settings;
        let has_opted_out = |topic: &str| {
            let values = image.topic_setting(topic, backup::ENABLE, BrokerId::NONE, file);
            values.first().is_some_and(|value| value.source != ConfigSource::Default)
                && !image.topic_config::<bool>(topic, topic_key!(backup::ENABLE), BrokerId::NONE, file)
        };
        let lacking = image.topics().values().filter(|topic| image.folder_of(topic.id).is_none());
        let names = lacking.map(|topic| &*topic.name);
        let names: Vec<&str> = names
            .filter(|name| !is_internal_topic(name) && is_visible(name) && !has_opted_out(name))
            .collect();
        let cause = if !image.supports_backups() {
            format!("backups need {} {}", feature::METADATA_VERSION, feature::BACKUPS)
        } else if let Some(broker) = image.broker_without_bucket() {
            format!("broker {broker} has no ottla.tier.url")
        } else if image.wants_backup(names.first()?, file) {
            // The controller is about to give the topic its folder.
            return None;
        } else {
            "the cluster was created before 0.6.0".to_owned()
        };
        (!names.is_empty())
            .then(|| format!("{}; {cause}", names.into_iter().map(str::to_owned).collect::<Examples>()))
    }
}
