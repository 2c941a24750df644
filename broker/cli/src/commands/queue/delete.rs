//! `ottla queue delete` removes a queue's declaration, then its group, and then its other settings.
//!
//! What has become of its dead jobs stays with the dead-letter topic, so a new queue of this name repeats no letter.

use super::Target;
use super::current::{Queue, Settings, dead_letter_topic_of, topics_of};
use crate::commands::group::share::{POLL_INTERVAL, SETTINGS_DELAY};
use crate::output::{self, note};
use anyhow::{Context, ensure};
use ottla_client::ClientError;
use ottla_types::ErrorCode;
use ottla_types::share::TOPICS;
use std::time::Instant;

pub(super) async fn run(target: Target) -> anyhow::Result<()> {
    let queue = Queue::existing(target).await?;
    let workers = queue.group.as_ref().map_or(0, |group| group.members.len());
    ensure!(
        workers == 0,
        "queue {:?} has {}; stop all workers first",
        queue.name,
        output::count(workers, "worker")
    );
    let mut topics = topics_of(&queue.settings);
    if queue.is_declared() {
        queue.unset([TOPICS]).await?;
    }
    if let Err(error) = delete_group(&queue).await {
        // After a lost response the group may be gone, and declaring it again would repeat all of its jobs.
        if error.is_retriable() {
            return Err(error)
                .context("the queue is no longer declared, but may still exist; repeat the command");
        }
        restore_declaration(&queue).await;
        return Err(error.into());
    }
    if !queue.settings.is_empty() {
        let keys = queue.settings.keys().map(String::as_str);
        queue.unset(keys).await.context("the group is deleted, but its settings remain")?;
    }
    output::line(&format!("queue {}: deleted", queue.name))?;
    topics.extend(dead_letter_topic_of(&queue.settings).cloned());
    if !topics.is_empty() {
        note!("note: its topics were kept: {}", topics.join(", "));
    }
    Ok(())
}

async fn delete_group(queue: &Queue) -> Result<(), ClientError> {
    let deadline = Instant::now() + SETTINGS_DELAY;
    while let Err(error) = queue.admin.delete_group(&queue.name).await {
        match error.code() {
            Some(ErrorCode::GroupIdNotFound) => break,
            Some(ErrorCode::GroupSubscribedToTopic) if Instant::now() < deadline => {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            _ => return Err(error),
        }
    }
    Ok(())
}

async fn restore_declaration(queue: &Queue) {
    let Some(topics) = queue.settings.get(TOPICS) else { return };
    if let Err(error) = queue.set(Settings::from([(TOPICS.to_owned(), topics.clone())])).await {
        note!("warning: the group has lost its setting {TOPICS}={topics}, which cannot be restored: {error}");
    }
}
