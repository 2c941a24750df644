//! `ottla consume --group` reads as a member of a consumer group.
//!
//! An offset is committed only after all records below it were flushed to stdout. A pipe gets one record at a time,
//! which counts once the reader has taken it. The first signal lets the current write finish, and the second does not.

use super::pipe::{self, Pipe};
use super::reader::Reader;
use super::render::Renderer;
use super::{ConsumeArgs, INTERRUPTED, StartPosition};
use crate::exit::{Usage, unless_stopped};
use crate::output::{self, note};
use anyhow::{Context, bail};
use ottla_admin::text::abbreviate;
use ottla_client::{Fetched, Membership, OffsetSpec, Start};
use ottla_node::process::signals::StopSignals;
use ottla_types::TopicPartition;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

type Offsets = BTreeMap<TopicPartition, i64>;

/// Why a generation ends. A later variant takes precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Rebalance,
    Interrupted,
    Done,
}

/// What the printing and the heartbeats have in common.
struct Shared {
    end: watch::Sender<Option<End>>,
    /// The positions that were printed and are not committed yet.
    uncommitted: RefCell<Offsets>,
}

struct Printer<'a> {
    reader: Reader<'a>,
    renderer: Renderer,
    pipe: Option<Arc<Pipe>>,
    shared: &'a Shared,
    quiet: bool,
}

pub(super) async fn run(args: &ConsumeArgs, group: &str, renderer: Renderer) -> anyhow::Result<()> {
    if matches!(args.start(), StartPosition::At(Start::Offset(_))) {
        bail!(Usage("--group cannot start at an offset; use `ottla group reset-offsets`"));
    }
    let shared = Shared { end: watch::Sender::new(None), uncommitted: RefCell::default() };
    let mut signals = StopSignals::install()?;
    let open = async {
        let client = args.connect.connect().await?;
        anyhow::Ok((Reader::open(&client, args).await?, Membership::new(client, group, &args.topics)))
    };
    let (reader, mut membership) = unless_stopped(&mut signals, open).await??;
    let pipe = Pipe::of_stdout().context("stdout")?.map(Arc::new);
    let mut printer = Printer { reader, renderer, pipe, shared: &shared, quiet: args.quiet };
    if !args.quiet {
        note!("joining group {group:?}");
        if args.from.is_some() || args.from_beginning {
            note!("the start applies only where the group has no offset; see `ottla group reset-offsets`");
        }
    }
    let abandoned = async {
        signals.recv().await;
        shared.finish(End::Interrupted);
        signals.recv().await;
    };
    let end = tokio::select! {
        end = printer.follow(&mut membership) => end,
        () = abandoned => Err(anyhow::anyhow!("{INTERRUPTED}; the last records may be printed again")),
    };
    _ = timeout(LEAVE_TIMEOUT, membership.leave()).await;
    if end? == End::Interrupted {
        printer.reader.stop(INTERRUPTED)?;
    }
    if !args.quiet {
        note!("{}", printer.reader.summary());
    }
    Ok(())
}

impl Shared {
    fn finish(&self, end: End) {
        self.end.send_modify(|current| *current = Some(end).max(*current));
    }

    async fn until_end(&self) -> End {
        let mut end = self.end.subscribe();
        let end = end.wait_for(Option::is_some).await.ok().and_then(|end| *end);
        end.expect("the sender lives as long as this borrow")
    }

    /// Sends heartbeats and commits, also while a slow reader delays the end of the generation.
    async fn stay_member(&self, membership: &mut Membership) -> anyhow::Result<std::convert::Infallible> {
        loop {
            sleep(Membership::HEARTBEAT_INTERVAL).await;
            if !membership.heartbeat().await? {
                self.finish(End::Rebalance);
            }
            self.commit(membership).await?;
        }
    }

    /// If this is cancelled, the next call commits the same offsets or later ones.
    async fn commit(&self, membership: &mut Membership) -> anyhow::Result<()> {
        let offsets = self.uncommitted.borrow().clone();
        if offsets.is_empty() {
            return Ok(());
        }
        match membership.commit(&offsets).await {
            Err(error) if Membership::is_superseded(&error) => {
                note!("warning: the last records may be printed again, because their commit failed: {error}");
                self.finish(End::Rebalance);
            }
            committed => committed.context("cannot commit the printed records")?,
        }
        self.uncommitted.borrow_mut().retain(|at, offset| offsets.get(at) != Some(offset));
        Ok(())
    }
}

impl Printer<'_> {
    async fn follow(&mut self, membership: &mut Membership) -> anyhow::Result<End> {
        let shared = self.shared;
        loop {
            let assigned = tokio::select! {
                biased;
                end = shared.until_end() => return Ok(end),
                assigned = membership.join() => assigned?,
            };
            let printed = tokio::select! {
                printed = self.print_generation(assigned) => printed,
                Err(error) = shared.stay_member(membership) => return Err(error),
            };
            shared.commit(membership).await?;
            printed?;
            shared.end.send_modify(|end| _ = end.take_if(|end| *end == End::Rebalance));
        }
    }

    async fn print_generation(
        &mut self,
        assigned: BTreeMap<TopicPartition, Option<i64>>,
    ) -> anyhow::Result<()> {
        let shared = self.shared;
        tokio::select! {
            _ = shared.until_end() => return Ok(()),
            sought = self.seek(assigned) => sought?,
        }
        loop {
            let fetched = tokio::select! {
                biased;
                _ = shared.until_end() => return Ok(()),
                () = output::closed() => None,
                fetched = self.reader.next() => fetched?,
            };
            match fetched {
                Some(fetched) => self.print(&fetched).await?,
                None => shared.finish(End::Done),
            }
        }
    }

    async fn seek(&mut self, assigned: BTreeMap<TopicPartition, Option<i64>>) -> anyhow::Result<()> {
        self.reader.unassign();
        if !self.quiet {
            let names = Vec::from_iter(assigned.keys().map(ToString::to_string));
            note!(
                "assigned: {}",
                if names.is_empty() { "no partitions".to_owned() } else { abbreviate(&names) }
            );
        }
        let new =
            Vec::from_iter(assigned.iter().filter(|(_, offset)| offset.is_none()).map(|(at, _)| at.clone()));
        // A partition that was added since the start has only records that nobody wants to skip.
        let (known, added): (Vec<_>, Vec<_>) =
            new.into_iter().partition(|at| self.reader.partitions.contains(at));
        self.reader.assign(&known).await?;
        self.reader.consumer.assign_all(&added, Start::Beginning).await?;
        // Without a commit, the next run would skip the records that arrive until then.
        let starts = self.reader.consumer.positions();
        let starts = starts.map(|(topic, partition, offset)| (TopicPartition::new(topic, partition), offset));
        self.shared.uncommitted.borrow_mut().extend(starts);

        let committed: Offsets =
            assigned.into_iter().filter_map(|(at, offset)| Some((at, offset?))).collect();
        let partitions = Vec::from_iter(committed.keys().cloned());
        for (at, first) in self.reader.offsets(&partitions, OffsetSpec::Earliest).await? {
            let offset = committed[&at];
            if offset < first {
                note!(
                    "warning: offsets {offset} to {} of {at} were deleted before the group read them",
                    first - 1
                );
            }
            self.reader.consumer.assign(&at.topic, at.partition, Start::Offset(offset.max(first))).await?;
        }
        Ok(())
    }

    async fn print(&mut self, fetched: &Fetched) -> anyhow::Result<()> {
        let at = TopicPartition::new(&fetched.topic, fetched.partition);
        let wanted = &fetched.records[..fetched.records.len().min(self.reader.remaining())];
        for records in wanted.chunks(if self.pipe.is_some() { 1 } else { usize::MAX }) {
            if self.shared.end.borrow().is_some() {
                return Ok(());
            }
            let mut bytes = Vec::new();
            let mut next_offset = 0;
            for record in records {
                self.renderer.prepare(&at.topic, record).await;
                if let Some(cause) =
                    self.renderer.reading.as_ref().and_then(|reading| reading.trouble.as_ref())
                {
                    bail!(
                        "cannot load a schema, so the group stays before offset {} of {at}: {cause}",
                        records[0].offset
                    );
                }
                self.renderer.write(&mut bytes, &at.topic, at.partition, record)?;
                next_offset = record.offset + 1;
            }
            pipe::print(self.pipe.clone(), bytes).await?;
            self.shared.uncommitted.borrow_mut().insert(at.clone(), next_offset);
            self.reader.add_printed(records.len());
        }
        // The markers of transactions would otherwise remain as lag.
        if wanted.len() == fetched.records.len() {
            self.shared.uncommitted.borrow_mut().insert(at, fetched.next_offset);
        }
        Ok(())
    }
}
