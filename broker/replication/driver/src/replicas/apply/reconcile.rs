//! Removes or sets aside the logs that the metadata no longer assigns to this broker, once after each start.

use super::ReplicaApplier;
use ottla_metadata::{Image, LocalLog, LogDisposition};
use ottla_types::TopicId;

impl ReplicaApplier {
    pub(super) fn reconcile_logs(&mut self, image: &Image) {
        let had_duplicates = self.dirs.resolve_duplicates(|name| {
            let topic = image.topic_by_name(&name.topic)?;
            Some((topic.id, topic.partition(name.partition)?.directory(self.me)))
        });
        for partition in had_duplicates {
            // The checkpoint may be that of the other log.
            self.high_watermarks.remove(&partition);
        }
        let mut deleted = 0;
        for (partition, topic_id) in self.dirs.inventory() {
            let latest_epoch = self.dirs.get(&partition).and_then(|log| log.lock().latest_epoch());
            let is_unreadable = self.dirs.failure(&partition).is_some();
            let log = LocalLog { partition: &partition, topic_id, latest_epoch, is_unreadable };
            let topic_id = topic_id.unwrap_or(TopicId::ZERO);
            match image.disposition_of(self.me, log) {
                LogDisposition::Keep => continue,
                LogDisposition::Delete => {
                    deleted += 1;
                    self.give_up_log(image, &partition, topic_id);
                }
                LogDisposition::Stray => {
                    tracing::warn!(
                        %partition, %topic_id,
                        "found a log that is unknown to the cluster metadata, or may have records that no replica has"
                    );
                    if let Err(error) = self.dirs.forget_replica(&partition, topic_id) {
                        tracing::error!(%partition, %error, "cannot rename a stray log");
                    }
                }
            }
            // A new topic of the same name must not inherit the checkpoint.
            self.high_watermarks.remove(&partition);
        }
        if deleted > 0 {
            tracing::info!(
                logs = deleted,
                "deleting logs of partitions that were deleted or reassigned while this broker was down"
            );
        }
    }
}
