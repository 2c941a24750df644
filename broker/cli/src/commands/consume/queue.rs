//! `ottla consume --queue` takes records from a share group.
//!
//! A record is accepted only after it was flushed to stdout, or after its command succeeded. A pipe gets one record
//! at a time, which is accepted once the reader has taken it, so a reader that buffers never has more than it asked for.
//!
//! The first signal lets the current records finish, and the second abandons them. The consumers are closed in either
//! case. Each of several commands has its own, so that the group sees which job has stopped a worker.

use super::pipe::{self, Pipe};
use super::render::{Format, Renderer};
use super::{ConsumeArgs, INTERRUPTED, TIMED_OUT, environment, exec};
use crate::commands::group::share::hint_before_joining;
use crate::exit::unless_stopped;
use crate::output::{self, note};
use crate::progress::Progress;
use anyhow::{Context, bail};
use futures::future::join_all;
use ottla_client::{AcknowledgeType, AcquiredRecord, Admin, Failure, ShareConsumer};
use ottla_decode::Side;
use ottla_node::process::signals::StopSignals;
use ottla_types::ErrorCode;
use std::cell::Cell;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, watch};

const MAX_POLL_RECORDS: u64 = 500;
const DEFAULT_TIME_LIMIT: Duration = Duration::from_secs(3_600);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Working,
    Finishing,
    Abandoning,
}

/// What the workers of one process have in common.
struct Crew<'a> {
    args: &'a ConsumeArgs,
    renderer: Mutex<Renderer>,
    pipe: Option<Arc<Pipe>>,
    phase: watch::Sender<Phase>,
    /// The records that were acknowledged, and those that workers hold or are asking for.
    seen: Cell<u64>,
    claimed: Cell<u64>,
    /// The workers that hold records, and when the last one has finished its own.
    busy: Cell<usize>,
    idle_since: Cell<Instant>,
    /// Why the command ends before `--count` does. A closed stdout needs no explanation.
    cause: Cell<Option<&'static str>>,
}

pub(super) async fn run(args: &ConsumeArgs, group: &str, renderer: Renderer) -> anyhow::Result<()> {
    let crew = Crew {
        args,
        renderer: Mutex::new(renderer),
        pipe: Pipe::of_stdout().context("stdout")?.map(Arc::new),
        phase: watch::Sender::new(Phase::Working),
        seen: Cell::new(0),
        claimed: Cell::new(0),
        busy: Cell::new(0),
        idle_since: Cell::new(Instant::now()),
        cause: Cell::new(None),
    };
    let mut signals = StopSignals::install()?;
    let Ok(consumers) = unless_stopped(&mut signals, join(args, group)).await else {
        return args.ensure_count(0, INTERRUPTED);
    };
    let workers = consumers?.into_iter().map(|consumer| Worker { crew: &crew, consumer }.run());
    let results = tokio::select! {
        biased;
        never = crew.follow(signals) => match never {},
        results = join_all(workers) => results,
    };
    results.into_iter().collect::<anyhow::Result<()>>()?;
    if let Some(cause) = crew.cause.get() {
        args.ensure_count(crew.seen.get(), cause)?;
    }
    if !args.quiet {
        note!("{}", output::count(crew.seen.get() as usize, "record"));
    }
    Ok(())
}

async fn join(args: &ConsumeArgs, group: &str) -> anyhow::Result<Vec<ShareConsumer>> {
    let admin = Admin::new(args.connect.connect().await?);
    for (topic, described) in admin.describe_topics(&args.topics).await? {
        described.with_context(|| format!("cannot read {topic:?} (see `ottla topic list`)"))?;
    }
    if !args.quiet {
        hint_before_joining(&admin, group, &args.topics).await;
    }
    let mut consumers = Vec::new();
    for _ in 0..args.concurrency {
        match ShareConsumer::join(admin.client().clone(), group, &args.topics).await {
            Ok(consumer) => consumers.push(consumer),
            Err(error) => {
                join_all(consumers.into_iter().map(ShareConsumer::close)).await;
                return Err(error.into());
            }
        }
    }
    Ok(consumers)
}

impl Crew<'_> {
    async fn follow(&self, mut signals: StopSignals) -> Infallible {
        signals.recv().await;
        self.cause.set(Some(INTERRUPTED));
        self.enter(Phase::Finishing);
        if self.busy.get() > 0 {
            note!("finishing the current records; interrupt again to abandon them");
        }
        signals.recv().await;
        self.enter(Phase::Abandoning);
        std::future::pending().await
    }

    fn enter(&self, phase: Phase) {
        self.phase.send_modify(|current| *current = phase.max(*current));
    }

    async fn until(&self, phase: Phase) {
        _ = self.phase.subscribe().wait_for(|current| *current >= phase).await;
    }

    /// Loads the schemas of a record.
    async fn prepare(renderer: &mut Renderer, acquired: &AcquiredRecord) -> anyhow::Result<()> {
        renderer.prepare(&acquired.topic, &acquired.record).await;
        match renderer.reading.as_ref().and_then(|reading| reading.trouble.as_ref()) {
            Some(cause) => bail!("cannot load a schema, so the records stay in the queue: {cause}"),
            None => Ok(()),
        }
    }

    async fn print(&self, records: &[AcquiredRecord]) -> anyhow::Result<()> {
        let mut bytes = Vec::new();
        let mut renderer = self.renderer.lock().await;
        for acquired in records {
            Self::prepare(&mut renderer, acquired).await?;
            renderer.write_acquired(&mut bytes, acquired)?;
        }
        pipe::print(self.pipe.clone(), bytes).await
    }

    /// A record that cannot be decoded fails like a command, because another worker may have the right schema.
    async fn execute(&self, command: &str, acquired: &AcquiredRecord) -> anyhow::Result<exec::Outcome> {
        let mut renderer = self.renderer.lock().await;
        Self::prepare(&mut renderer, acquired).await?;
        let [key, value] = [Side::Key, Side::Value].map(|side| renderer.decoded(&acquired.record, side));
        let (key, value) = match key.and_then(|key| Ok((key, value?))) {
            Ok(both) => both,
            Err(end) => {
                let failure = Failure { reason: end.clone(), retry_after_ms: None };
                return Ok(exec::Outcome { kind: AcknowledgeType::Release, failure, end });
            }
        };
        let mut input = value.unwrap_or_default();
        if renderer.format != Format::Text {
            let mut bytes = Vec::new();
            renderer.write_acquired(&mut bytes, acquired)?;
            input = bytes.into();
        }
        drop(renderer);
        let time_limit = self.args.time_limit.unwrap_or(DEFAULT_TIME_LIMIT.max(acquired.lock_duration()));
        exec::run(
            command,
            exec::Job { input, variables: environment::variables(acquired, key.as_deref()), time_limit },
        )
        .await
    }
}

struct Worker<'a> {
    crew: &'a Crew<'a>,
    consumer: ShareConsumer,
}

impl Worker<'_> {
    /// After an error, the other workers finish their records.
    async fn run(mut self) -> anyhow::Result<()> {
        let worked = self.work().await;
        if worked.is_err() {
            self.crew.enter(Phase::Finishing);
        }
        self.consumer.close().await;
        worked
    }

    async fn work(&mut self) -> anyhow::Result<()> {
        let crew = self.crew;
        let mut progress = Progress::beside_output(crew.args.quiet || crew.args.exec.is_some());
        // The creation of a group does not count towards --timeout.
        tokio::select! {
            () = crew.until(Phase::Finishing) => {}
            () = self.consumer.until_assigned() => {}
        }
        while let Some(records) = self.acquire().await? {
            crew.busy.update(|busy| busy + 1);
            let handled = self.handle(&records).await;
            crew.busy.update(|busy| busy - 1);
            crew.idle_since.set(Instant::now());
            handled?;
            progress.show(|| output::count(crew.seen.get() as usize, "record"));
        }
        Ok(())
    }

    /// Returns `None` when this worker should end.
    async fn acquire(&mut self) -> anyhow::Result<Option<Vec<AcquiredRecord>>> {
        let crew = self.crew;
        let most = if crew.args.exec.is_some() || crew.pipe.is_some() { 1 } else { MAX_POLL_RECORDS };
        let limit = (crew.args.max_messages.unwrap_or(u64::MAX) - crew.claimed.get()).min(most);
        if limit == 0 {
            return Ok(None);
        }
        crew.claimed.update(|claimed| claimed + limit);
        let wait = crew.args.timeout.unwrap_or(Duration::MAX);
        loop {
            let records = tokio::select! {
                biased;
                () = crew.until(Phase::Finishing) => return Ok(None),
                () = output::closed() => return Ok(None),
                records = self.consumer.poll(limit as u32, wait) => records?,
            };
            if !records.is_empty() {
                crew.claimed.update(|claimed| claimed - limit.saturating_sub(records.len() as u64));
                return Ok(Some(records));
            }
            if crew.busy.get() == 0 && crew.idle_since.get().elapsed() >= wait {
                crew.cause.update(|cause| cause.or(Some(TIMED_OUT)));
                return Ok(None);
            }
        }
    }

    async fn handle(&mut self, records: &[AcquiredRecord]) -> anyhow::Result<()> {
        let crew = self.crew;
        let Some(command) = &crew.args.exec else {
            self.while_locked(records, crew.print(records)).await?;
            return self.acknowledge(records, AcknowledgeType::Accept, &Failure::default()).await;
        };
        for acquired in records {
            let one = std::slice::from_ref(acquired);
            let exec::Outcome { kind, failure, end } =
                self.while_locked(one, crew.execute(command, acquired)).await?;
            if kind == AcknowledgeType::Release
                && crew.cause.get() == Some(INTERRUPTED)
                && failure.retry_after_ms.is_none()
            {
                // The signal may have reached the command too, which is no fault of the record.
                continue;
            }
            if kind != AcknowledgeType::Accept && !crew.args.quiet {
                let action = if kind == AcknowledgeType::Reject { "rejecting" } else { "releasing" };
                let AcquiredRecord { topic, partition, record, delivery_count, .. } = acquired;
                note!(
                    "{action} offset {} of {topic}-{partition} after delivery {delivery_count} ({end})",
                    record.offset
                );
            }
            self.acknowledge(one, kind, &failure).await?;
        }
        Ok(())
    }

    async fn while_locked<T>(
        &mut self,
        records: &[AcquiredRecord],
        work: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let mut work = pin!(work);
        let mut renewals = pin!(self.consumer.keep_locked(records));
        let mut is_renewing = true;
        loop {
            tokio::select! {
                biased;
                () = self.crew.until(Phase::Abandoning) => bail!("interrupted; the unfinished records stay in the queue"),
                done = &mut work => return done,
                error = &mut renewals, if is_renewing => {
                    is_renewing = false;
                    note!("warning: cannot renew a lock, so another consumer may get its record: {error}");
                }
            }
        }
    }

    async fn acknowledge(
        &mut self,
        records: &[AcquiredRecord],
        kind: AcknowledgeType,
        failure: &Failure,
    ) -> anyhow::Result<()> {
        self.crew.seen.update(|seen| seen + records.len() as u64);
        match self.consumer.acknowledge_with(records, kind, failure).await {
            Err(error) if error.is_retriable() || error.code() == Some(ErrorCode::InvalidRecordState) => {
                note!("warning: {} may be delivered again: {error}", output::count(records.len(), "record"));
                Ok(())
            }
            done => Ok(done?),
        }
    }
}
