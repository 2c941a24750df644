//! `ottla consume --queue` takes records from a share group.
//!
//! A record is accepted only after it was flushed to stdout, or after its command succeeded. A pipe gets one record
//! at a time, which is accepted once the reader has taken it, so a reader that buffers never has more than it asked for.
//!
//! The first signal lets the current records finish, and the second abandons them. The consumer is closed in either
//! case.

use super::pipe::Pipe;
use super::render::Renderer;
use super::{ConsumeArgs, INTERRUPTED, TIMED_OUT, exec};
use crate::commands::group::share::hint_before_joining;
use crate::exit::unless_stopped;
use crate::output::{self, note};
use crate::progress::Progress;
use anyhow::{Context, bail};
use ottla_client::{AcknowledgeType, AcquiredRecord, Admin, ShareConsumer};
use ottla_node::process::signals::StopSignals;
use ottla_types::ErrorCode;
use std::io::Write;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

const MAX_POLL_RECORDS: u64 = 500;

pub(super) async fn run(args: &ConsumeArgs, group: &str, mut renderer: Renderer) -> anyhow::Result<()> {
    let pipe = Pipe::of_stdout().context("stdout")?.map(Arc::new);
    let mut signals = StopSignals::install()?;
    let Ok(consumer) = unless_stopped(&mut signals, join(args, group)).await else {
        return args.ensure_count(0, INTERRUPTED);
    };
    let mut worker = Worker { args, consumer: consumer?, pipe, signals, is_stopping: false, seen: 0 };
    let worked = worker.work(&mut renderer).await;
    worker.consumer.close().await;
    if worked.is_ok() && !args.quiet {
        note!("{}", output::count(worker.seen, "record"));
    }
    worked
}

async fn join(args: &ConsumeArgs, group: &str) -> anyhow::Result<ShareConsumer> {
    let admin = Admin::new(args.connect.connect().await?);
    for (topic, described) in admin.describe_topics(&args.topics).await? {
        described.with_context(|| format!("cannot read {topic:?} (see `ottla topic list`)"))?;
    }
    if !args.quiet {
        hint_before_joining(&admin, group, &args.topics).await;
    }
    Ok(ShareConsumer::join(admin.client().clone(), group, &args.topics).await?)
}

struct Worker<'a> {
    args: &'a ConsumeArgs,
    consumer: ShareConsumer,
    pipe: Option<Arc<Pipe>>,
    signals: StopSignals,
    is_stopping: bool,
    seen: usize,
}

impl Worker<'_> {
    async fn work(&mut self, renderer: &mut Renderer) -> anyhow::Result<()> {
        let mut progress = Progress::beside_output(self.args.quiet || self.args.exec.is_some());
        while let Some(records) = self.acquire().await? {
            match &self.args.exec {
                Some(command) => {
                    for record in &records {
                        self.execute(command, record).await?;
                    }
                }
                None => self.print(renderer, &records).await?,
            }
            progress.show(|| output::count(self.seen, "record"));
        }
        Ok(())
    }

    /// Returns `None` when the command should end.
    async fn acquire(&mut self) -> anyhow::Result<Option<Vec<AcquiredRecord>>> {
        let remaining = self.args.max_messages.unwrap_or(u64::MAX).saturating_sub(self.seen as u64);
        let (args, seen) = (self.args, self.seen as u64);
        let end = |cause| args.ensure_count(seen, cause).map(|()| None);
        if self.is_stopping || remaining == 0 {
            return end(INTERRUPTED);
        }
        let limit = if self.args.exec.is_some() || self.pipe.is_some() {
            1
        } else {
            remaining.min(MAX_POLL_RECORDS) as u32
        };
        let poll = async {
            if self.seen == 0 {
                // The creation of a group does not count towards --timeout.
                self.consumer.until_assigned().await;
            }
            self.consumer.poll(limit, self.args.timeout.unwrap_or(Duration::MAX)).await
        };
        tokio::select! {
            biased;
            () = self.signals.recv() => end(INTERRUPTED),
            () = output::closed() => Ok(None),
            records = poll => {
                let records = records?;
                if records.is_empty() { end(TIMED_OUT) } else { Ok(Some(records)) }
            }
        }
    }

    async fn print(&mut self, renderer: &mut Renderer, records: &[AcquiredRecord]) -> anyhow::Result<()> {
        let mut bytes = Vec::new();
        let rendered = async {
            for acquired in records {
                renderer.prepare(&acquired.record).await;
                if let Some(cause) = renderer.reading.as_ref().and_then(|reading| reading.trouble.as_ref()) {
                    bail!("cannot load a schema, so the records stay in the queue: {cause}");
                }
                renderer.write_acquired(&mut bytes, acquired)?;
            }
            anyhow::Ok(())
        };
        self.while_locked(records, rendered).await??;
        // A slow reader must not block heartbeats and renewals.
        let pipe = self.pipe.clone();
        let written = tokio::task::spawn_blocking(move || {
            let mut out = std::io::stdout().lock();
            out.write_all(&bytes)?;
            out.flush()?;
            pipe.map_or(Ok(()), |pipe| pipe.wait_until_read())
        });
        self.while_locked(records, written).await???;
        self.acknowledge(records, AcknowledgeType::Accept).await
    }

    async fn execute(&mut self, command: &str, acquired: &AcquiredRecord) -> anyhow::Result<()> {
        let records = std::slice::from_ref(acquired);
        let status = self.while_locked(records, exec::run(command, acquired)).await??;
        let outcome = exec::outcome(status)?;
        if outcome == AcknowledgeType::Release && self.is_stopping {
            // Ctrl-C also reaches the command, which is no fault of the record.
            return Ok(());
        }
        if outcome != AcknowledgeType::Accept && !self.args.quiet {
            let action = if outcome == AcknowledgeType::Reject { "rejecting" } else { "releasing" };
            let AcquiredRecord { topic, partition, record, delivery_count, .. } = acquired;
            note!(
                "{action} offset {} of {topic}-{partition} after delivery {delivery_count} ({status})",
                record.offset
            );
        }
        self.acknowledge(records, outcome).await
    }

    async fn while_locked<T>(
        &mut self,
        records: &[AcquiredRecord],
        work: impl Future<Output = T>,
    ) -> anyhow::Result<T> {
        let (mut work, mut renewals) = (pin!(work), pin!(self.consumer.keep_locked(records)));
        let mut is_renewing = true;
        loop {
            tokio::select! {
                biased;
                () = self.signals.recv() => {
                    if std::mem::replace(&mut self.is_stopping, true) {
                        bail!("interrupted; the unfinished records stay in the queue");
                    }
                    note!("finishing the current records; interrupt again to abandon them");
                }
                done = &mut work => return Ok(done),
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
        outcome: AcknowledgeType,
    ) -> anyhow::Result<()> {
        self.seen += records.len();
        match self.consumer.acknowledge(records, outcome).await {
            Err(error) if error.is_retriable() || error.code() == Some(ErrorCode::InvalidRecordState) => {
                note!("warning: {} may be delivered again: {error}", output::count(records.len(), "record"));
                Ok(())
            }
            done => Ok(done?),
        }
    }
}
