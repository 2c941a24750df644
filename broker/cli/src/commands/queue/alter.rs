//! `ottla queue alter`, `pause` and `resume` change only the settings that they are given.

use super::Target;
use super::create::await_counts;
use super::current::{Queue, dead_letter_topic_of, topics_of};
use super::options::QueueOptions;
use super::plan::Plan;
use crate::commands::group::share::warn_about_dead_letter_topic;
use crate::exit::Usage;
use crate::output::{self, note};
use anyhow::bail;
use clap::Args;
use ottla_types::share::PAUSED;

#[derive(Debug, Args)]
pub(super) struct AlterArgs {
    #[command(flatten)]
    options: QueueOptions,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn run(args: AlterArgs) -> anyhow::Result<()> {
    let changes = args.options.settings();
    let topics = topics_of(&changes);
    if args.options.partitions.is_some() && topics.is_empty() {
        bail!(Usage("--partitions applies to a new --topic; `ottla topic alter` extends an existing one"));
    }
    if changes.is_empty() {
        bail!(Usage("nothing to change; see `ottla queue alter --help`"));
    }
    let queue = Queue::existing(args.target).await?;
    let plan = Plan::new(&queue.admin, &changes, &args.options).await?;
    plan.execute(&queue, changes.clone()).await?;
    plan.print_topics()?;
    output::line(&format!("queue {}: {} changed", queue.name, output::count(changes.len(), "setting")))?;
    if let Some(topic) = dead_letter_topic_of(&changes).filter(|_| !queue.is_declared()) {
        warn_about_dead_letter_topic(&queue.admin, &queue.name, topic).await;
    }
    if !topics.is_empty() {
        note_former_topics(&queue, &topics);
        await_counts(&queue, &topics, plan.partitions).await?;
    }
    Ok(())
}

fn note_former_topics(queue: &Queue, topics: &[String]) {
    for former in topics_of(&queue.settings).iter().filter(|former| !topics.contains(former)) {
        note!(
            "note: {former:?} is no longer declared, but its jobs count until you run \
             `ottla group delete-offsets {} --topic {}`",
            output::shell_word(&queue.name, "NAME"),
            output::shell_word(former, "TOPIC")
        );
    }
}

pub(super) async fn set_paused(target: Target, is_paused: bool) -> anyhow::Result<()> {
    let queue = Queue::existing(target).await?;
    queue.set([(PAUSED.to_owned(), is_paused.to_string())].into()).await?;
    let outcome = if is_paused { "paused" } else { "resumed" };
    Ok(output::line(&format!("queue {}: {outcome}", queue.name))?)
}
