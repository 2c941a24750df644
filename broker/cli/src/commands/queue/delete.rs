//! `ottla queue delete` removes a queue, and keeps its topics.

use super::Target;
use super::current::{Queue, dead_letter_topic_of, topics_of};
use crate::output::{self, note};
use anyhow::{Context, ensure};
use ottla_admin::queue::{DeleteError, delete_group};
use ottla_types::share::TOPICS;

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
    let declaration = queue.settings.get(TOPICS).map(String::as_str).filter(|_| queue.is_declared());
    match delete_group(&queue.admin, &queue.name, declaration).await {
        Ok(()) => {}
        Err(DeleteError::Refused(error)) => return Err(error.into()),
        Err(DeleteError::Unconfirmed(error)) => {
            return Err(error)
                .context("the queue is no longer declared, but may still exist; repeat the command");
        }
        Err(DeleteError::Undeclared(error, second)) => {
            let list = topics.join(",");
            note!(
                "warning: the group has lost its setting {TOPICS}={list}, which cannot be restored: {second}"
            );
            return Err(error.into());
        }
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
