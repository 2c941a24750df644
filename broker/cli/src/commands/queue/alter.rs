//! `ottla queue alter`, `pause` and `resume` change only the settings that they are given.

use super::Target;
use super::create::await_counts;
use super::current::{Queue, dead_letter_topic_of, topics_of};
use super::options::QueueOptions;
use super::plan::Plan;
use crate::commands::group::share::warn_about_dead_letter_topic;
use crate::exit::Usage;
use crate::output::{self, note};
use anyhow::{Context, bail};
use clap::Args;
use ottla_client::{ClientError, JobQuery};
use ottla_types::ErrorCode;
use ottla_types::jobs::{JobState, Verb};
use ottla_types::share::{DEAD_LETTER_TOPIC, PAUSED};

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
    let former_letters = dead_letter_topic_of(&queue.settings)
        .filter(|former| changes.get(DEAD_LETTER_TOPIC).is_some_and(|topic| topic != *former));
    if let Some(former) = former_letters.filter(|_| queue.is_declared())
        && has_dead_jobs(&queue).await.with_context(|| format!("cannot look for dead jobs in {former:?}"))?
    {
        bail!("the queue has dead jobs in {former:?}, which it would lose; retry or discard them first");
    }
    let plan = Plan::new(&queue.admin, &changes, &args.options).await?;
    plan.execute(&queue, changes.clone()).await?;
    plan.print_topics()?;
    output::line(&format!("queue {}: {} changed", queue.name, output::count(changes.len(), "setting")))?;
    if let Some(topic) = dead_letter_topic_of(&changes).filter(|_| !queue.is_declared()) {
        warn_about_dead_letter_topic(&queue.admin, &queue.name, topic).await;
    }
    if let Some(former) = former_letters {
        note!("note: the queue no longer keeps the letters in {former:?} from retention");
    }
    if !topics.is_empty() {
        note_former_topics(&queue, &topics);
        await_counts(&queue, &topics, plan.partitions).await?;
    }
    Ok(())
}

async fn has_dead_jobs(queue: &Queue) -> Result<bool, ClientError> {
    let look = async {
        let query = JobQuery { limit: 1, ..JobQuery::of_all(&queue.name, JobState::Dead, Verb::List) };
        let mut pass = queue.admin.jobs(query).await?;
        while pass.advance().await?.is_some() {}
        Ok::<_, ClientError>(pass.tally.total() > 0)
    };
    // A deleted topic has no letters, and must not keep the queue from getting another one.
    look.await.or_else(|error| match error.code() {
        Some(ErrorCode::UnknownTopicOrPartition) => Ok(false),
        _ => Err(error),
    })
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
