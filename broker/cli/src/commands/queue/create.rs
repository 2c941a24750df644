//! `ottla queue create` declares a queue. For a declared one it only creates the topics that are missing.

use super::Target;
use super::current::{Queue, Settings, dead_letter_topic_of, topics_of};
use super::options::QueueOptions;
use super::plan::Plan;
use crate::args::OutputArgs;
use crate::commands::group::share::POLL_INTERVAL;
use crate::output::{self, note};
use anyhow::{Context, bail, ensure};
use clap::Args;
use ottla_client::{Admin, ConfigResource, ResourceKind};
use ottla_types::share::{DEAD_LETTER_TOPIC, PAUSED, QUEUE_DEFAULTS, TOPICS, topic_names};
use ottla_types::{ErrorCode, settings};
use serde_json::json;
use std::time::{Duration, Instant};

const PREFIX_SETTING: &str = "errors.deadletterqueue.topic.name.prefix";
/// The leaders get this long to read a backlog before their estimate is shown.
const EXACT_COUNT_WAIT: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    #[command(flatten)]
    options: QueueOptions,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn run(args: CreateArgs) -> anyhow::Result<()> {
    let queue = Queue::read(args.target).await?;
    let changes = if queue.is_declared() {
        note_differences(&queue, &args.options.settings());
        Settings::new()
    } else {
        with_defaults(&queue, args.options.settings()).await?
    };
    let mut settings = queue.settings.clone();
    settings.extend(changes.clone());
    let plan = Plan::new(&queue.admin, &settings, &args.options).await?;
    plan.execute(&queue, changes).await?;
    if !args.output.is_json() {
        plan.print_topics()?;
    }
    if settings.get(PAUSED).is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        note!("note: the queue is paused; see `ottla queue resume`");
    }
    let topics = topics_of(&settings);
    let backlog = await_counts(&queue, &topics, plan.partitions).await?;
    if args.output.is_json() {
        let created: Vec<_> = plan.new_topics.iter().map(|topic| &topic.name).collect();
        return Ok(output::json(
            &json!({"group": queue.name, "created": !queue.is_declared(), "topics": topics,
            "dead_letter_topic": dead_letter_topic_of(&settings), "created_topics": created,
            "lag": backlog.jobs, "estimate": backlog.is_estimate}),
        )?);
    }
    let outcome = if queue.is_declared() { "already exists" } else { "created" };
    let bound = if backlog.is_estimate { "at most " } else { "" };
    let jobs = output::count(backlog.jobs as usize, "job");
    Ok(output::line(&format!(
        "queue {}: {outcome}, with {bound}{jobs} in {}",
        queue.name,
        topics.join(", ")
    ))?)
}

fn note_differences(queue: &Queue, wanted: &Settings) {
    for (key, value) in wanted {
        let current = queue.settings.get(key);
        if current != Some(value) {
            let kept = current.map_or("its default".to_owned(), |current| format!("{current:?}"));
            note!(
                "warning: the existing queue keeps {kept} for {key}, not {value:?}; see `ottla queue alter`"
            );
        }
    }
}

/// An option overrides a setting that the group already has, and that overrides a default.
async fn with_defaults(queue: &Queue, mut changes: Settings) -> anyhow::Result<Settings> {
    let name = &queue.name;
    if !changes.contains_key(TOPICS) {
        ensure!(topic_names(name).eq([name.as_str()]), "{name:?} cannot be the name of a topic; use --topic");
        changes.insert(TOPICS.to_owned(), name.clone());
    }
    if !changes.contains_key(DEAD_LETTER_TOPIC) {
        let topic = match queue.settings.get(DEAD_LETTER_TOPIC) {
            Some(topic) => topic.clone(),
            None => format!("{}{name}", dead_letter_prefix(&queue.admin).await?),
        };
        changes.insert(DEAD_LETTER_TOPIC.to_owned(), topic);
    }
    for (key, value) in QUEUE_DEFAULTS {
        if !queue.settings.contains_key(key) {
            changes.entry(key.to_owned()).or_insert_with(|| value.to_owned());
        }
    }
    Ok(changes)
}

async fn dead_letter_prefix(admin: &Admin) -> anyhow::Result<String> {
    let controller = *admin.client().refresh(Some(&[])).await?.controller_id;
    let broker = ConfigResource { kind: ResourceKind::Broker, name: controller.to_string() };
    let prefix = match admin.describe_configs(&broker, Some(&[PREFIX_SETTING.to_owned()]), false).await {
        // The owner of a queue needs no permission on the cluster. If the default is wrong, the validation fails
        // and names the prefix.
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            settings::broker::lookup(PREFIX_SETTING).and_then(|setting| setting.default).map(str::to_owned)
        }
        described => described?.pop().and_then(|entry| entry.value),
    };
    prefix.with_context(|| format!("the brokers do not report {PREFIX_SETTING}; use --dead-letter-topic"))
}

/// The unfinished jobs of a queue.
#[derive(Default)]
pub(super) struct Backlog {
    jobs: i64,
    is_estimate: bool,
}

/// Waits until the queue has started in all `partitions` of its `topics`, so that it gets every later record.
pub(super) async fn await_counts(
    queue: &Queue,
    topics: &[String],
    partitions: usize,
) -> anyhow::Result<Backlog> {
    const FAILURE: &str = "the queue is declared, but its jobs are not counted yet";
    let started = Instant::now();
    loop {
        let mut offsets = queue.admin.share_group_offsets(&queue.name).await.context(FAILURE)?;
        offsets.retain(|at, _| topics.contains(&at.topic));
        let mut backlog = Backlog::default();
        let mut counted = 0;
        for offset in offsets.values().flatten() {
            let Some(counts) = offset.counts else { continue };
            counted += 1;
            backlog.jobs += counts.lag();
            backlog.is_estimate |= offset.due.as_ref().is_none_or(|due| due.is_estimate);
        }
        if counted >= partitions {
            if !backlog.is_estimate || started.elapsed() >= EXACT_COUNT_WAIT {
                return Ok(backlog);
            }
        } else if started.elapsed() >= queue.admin.client().options().retry_timeout {
            bail!("{FAILURE} in {}; see `ottla status`", output::count(partitions - counted, "partition"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
