//! `ottla soak` produces at a steady rate and then reads back every acknowledged record.
//!
//! Restarts, failovers and scaling during the run must not fail a send, or lose, duplicate or reorder an
//! acknowledged record.

mod ledger;
mod verify;

use crate::args::{ConnectArgs, OutputArgs};
use crate::exit::unless_stopped;
use crate::output::note;
use crate::{output, progress};
use anyhow::bail;
use bytes::Bytes;
use clap::Args;
use ledger::Ledger;
use ottla_client::{
    Acks, Admin, Client, ClientError, Delivered, Isolation, NewTopic, OffsetSpec, OutgoingRecord,
    PartitionDescription, Producer, ProducerOptions,
};
use ottla_node::process::signals::StopSignals;
use ottla_types::{ErrorCode, random_uuid};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const EXAMPLES: &str = "\
Examples:
  ottla soak orders --rate 500 --seconds 60           produce for a minute, then verify
  ottla soak check --partitions 6 --replication-factor 3 --delete     use a temporary topic
  ottla soak orders --output json                     print statistics every second until Ctrl-C

Records are sent round-robin with acks=all. The exit code is 1 if a send failed or an acknowledged \
record could not be read back. Retention and compaction must not delete records during the run.";

/// The interval between two rounds of sends.
const TICK: Duration = Duration::from_millis(10);
/// The interval between two attempts to start.
const STARTUP_BACKOFF: Duration = Duration::from_millis(500);
const MAX_LOGGED_FAILURES: u64 = 20;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct SoakArgs {
    /// Topic to write to.
    topic: String,
    /// Records to send per second.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    rate: u64,
    /// Duration of the run [default: until Ctrl-C or SIGTERM].
    #[arg(long, value_parser = crate::args::seconds)]
    seconds: Option<Duration>,
    /// Minimum size of each record value in bytes.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    size: u32,
    /// Create the topic with this many partitions if it does not exist.
    #[arg(long)]
    partitions: Option<i32>,
    /// Create the topic with this replication factor if it does not exist.
    #[arg(long)]
    replication_factor: Option<i16>,
    /// Delete the topic after the run.
    #[arg(long)]
    delete: bool,
    /// Time after which an undelivered record counts as failed, in seconds or with a unit.
    #[arg(long, default_value = "120s", value_name = "DURATION", value_parser = crate::args::seconds)]
    delivery_timeout: Duration,
    /// Time to retry after any error before the first send, such as a rejected login, in seconds or with a unit.
    ///
    /// The addresses, credentials and ACLs of a new cluster take effect shortly after its brokers are ready.
    #[arg(long, default_value = "0s", value_name = "DURATION", value_parser = crate::args::seconds)]
    startup_timeout: Duration,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(crate) async fn run(args: SoakArgs) -> anyhow::Result<()> {
    let mut signals = StopSignals::install()?;
    let (client, partitions, producer) = unless_stopped(&mut signals, start(&args)).await??;
    let run = format!("{:016x}", random_uuid().as_u64_pair().0);
    let mut soak = Soak { args: &args, run, partitions, producer, ledger: Ledger::default() };
    soak.send_until_stopped(&mut signals).await?;
    let Soak { ledger, run, .. } = soak;
    let violations =
        unless_stopped(&mut signals, verify::read_back(&client, &args.topic, &run, &ledger)).await??;
    let mut deleted = Ok(());
    if args.delete {
        for (topic, result) in Admin::new(client).delete_topics(std::slice::from_ref(&args.topic)).await? {
            deleted = result.map_err(|error| anyhow::anyhow!("cannot delete {topic}: {error}"));
        }
    }
    let mut stats = ledger.stats();
    let failures = ledger.failed() + violations.failures();
    stats["lost"] = violations.lost.into();
    stats["duplicated"] = violations.duplicated.into();
    stats["out_of_order"] = violations.out_of_order.into();
    stats["verdict"] = if failures == 0 { "ok" } else { "failed" }.into();
    report(&args, &stats)?;
    if failures > 0 {
        bail!("{} sends failed; {violations}", ledger.failed());
    }
    deleted
}

/// Repeats [`try_start`] until it succeeds or the startup timeout has passed.
async fn start(args: &SoakArgs) -> anyhow::Result<(Client, Vec<i32>, Producer)> {
    let started = Instant::now();
    loop {
        match try_start(args).await {
            Err(error) if started.elapsed() < args.startup_timeout => {
                progress::report_delay(&error);
                tokio::time::sleep(STARTUP_BACKOFF).await;
            }
            result => return result,
        }
    }
}

/// Connects, and returns the topic's partitions and a producer unless a leader rejects the client.
async fn try_start(args: &SoakArgs) -> anyhow::Result<(Client, Vec<i32>, Producer)> {
    let client = args.connect.connect().await?;
    let admin = Admin::new(client.clone());
    let partitions = prepare_topic(args, &admin).await?;
    // Each broker learns of a new user and its ACLs on its own, and a producer does not retry their errors.
    let one_per_leader: BTreeMap<_, _> =
        partitions.iter().map(|partition| (partition.leader, partition.index)).collect();
    for partition in one_per_leader.into_values() {
        match admin.offset(&args.topic, partition, OffsetSpec::Earliest, Isolation::ReadUncommitted).await {
            Err(error) if !error.is_retriable() => return Err(error.into()),
            _ => {}
        }
    }
    let options = ProducerOptions {
        acks: Acks::All,
        linger: Duration::from_millis(2),
        delivery_timeout: args.delivery_timeout,
        request_timeout: Duration::from_secs(10),
        create_topics: false,
        ..ProducerOptions::default()
    };
    let producer = Producer::new(client.clone(), options).await?;
    Ok((client, partitions.iter().map(|partition| partition.index).collect(), producer))
}

/// Creates the topic if requested, and returns its partitions once they all have a leader.
async fn prepare_topic(args: &SoakArgs, admin: &Admin) -> anyhow::Result<Vec<PartitionDescription>> {
    if args.partitions.is_some() || args.replication_factor.is_some() {
        let topic = NewTopic {
            name: args.topic.clone(),
            partitions: args.partitions,
            replication_factor: args.replication_factor,
            ..NewTopic::default()
        };
        for (name, result) in admin.create_topics(&[topic], false).await? {
            match result {
                Err(error) if error.code != ErrorCode::TopicAlreadyExists => bail!("{name}: {error}"),
                _ => {}
            }
        }
    }
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        let described = admin.describe_topics(std::slice::from_ref(&args.topic)).await?;
        match described.into_iter().next() {
            Some((_, Ok(topic))) if topic.partitions.iter().all(|partition| partition.leader >= 0) => {
                return Ok(topic.partitions);
            }
            Some((name, Err(error))) if args.partitions.is_none() || Instant::now() >= deadline => {
                bail!("{name}: {error}");
            }
            None => bail!("the broker returned no metadata for topic {:?}", args.topic),
            _ if Instant::now() >= deadline => {
                bail!("topic {:?} has partitions without a leader", args.topic)
            }
            _ => tokio::time::sleep(TICK * 5).await,
        }
    }
}

fn report(args: &SoakArgs, stats: &Value) -> std::io::Result<()> {
    if args.output.is_json() {
        return output::line(&stats.to_string());
    }
    let text = |(name, value): (&String, &Value)| format!("{name} {}", value.to_string().trim_matches('"'));
    let stats = stats.as_object().into_iter().flatten().map(text).collect::<Vec<_>>();
    output::line(&stats.join(", "))
}

/// A record's sequence number, send time and delivery result.
type SendResult = (u64, Instant, Result<Delivered, ClientError>);

struct Soak<'a> {
    args: &'a SoakArgs,
    /// A random id that distinguishes this run's records from others in the topic.
    run: String,
    partitions: Vec<i32>,
    producer: Producer,
    ledger: Ledger,
}

impl Soak<'_> {
    async fn send_until_stopped(&mut self, signals: &mut StopSignals) -> anyhow::Result<()> {
        let started = Instant::now();
        let end = self.args.seconds.map(|seconds| started + seconds);
        let mut ticks = tokio::time::interval(TICK);
        let mut last_report = started;
        let mut in_flight: JoinSet<SendResult> = JoinSet::new();
        let mut closed = std::pin::pin!(output::closed());
        loop {
            tokio::select! {
                biased;
                () = signals.recv() => break,
                () = &mut closed => break,
                Some(done) = in_flight.join_next() => self.record_delivery(done?),
                _ = ticks.tick() => {
                    if end.is_some_and(|end| Instant::now() >= end) {
                        break;
                    }
                    let due = started.elapsed().as_millis() as u64 * self.args.rate / 1000;
                    while self.ledger.sent() < due {
                        self.send(&mut in_flight).await;
                    }
                }
            }
            if last_report.elapsed() >= Duration::from_secs(1) {
                last_report = Instant::now();
                report(self.args, &self.ledger.stats())?;
            }
        }
        unless_stopped(signals, self.producer.flush()).await?;
        while let Some(done) = in_flight.join_next().await {
            self.record_delivery(done?);
        }
        Ok(())
    }

    /// Sends the next record, and retries for as long as the topic's metadata is unavailable.
    async fn send(&mut self, in_flight: &mut JoinSet<SendResult>) {
        let (number, since) = (self.ledger.next(), Instant::now());
        let partition = self.partitions[(number % self.partitions.len() as u64) as usize];
        let value = verify::value(&self.run, number, self.args.size as usize);
        let record = OutgoingRecord {
            topic: self.args.topic.clone(),
            partition: Some(partition),
            value: Some(Bytes::from(value)),
            ..OutgoingRecord::default()
        };
        let timeout = self.args.delivery_timeout;
        loop {
            match self.producer.send(record.clone()).await {
                Ok(delivery) => {
                    in_flight.spawn(async move { (number, since, delivery.wait().await) });
                    return;
                }
                Err(error) if error.is_retriable() && since.elapsed() < timeout => {
                    tokio::time::sleep(TICK).await;
                }
                Err(error) => return self.record_delivery((number, since, Err(error))),
            }
        }
    }

    fn record_delivery(&mut self, (number, since, result): SendResult) {
        match result {
            Ok(delivered) => self.ledger.acknowledged(number, since, delivered),
            Err(error) => {
                if self.ledger.failed() < MAX_LOGGED_FAILURES {
                    let line = json!({"failed_send": number, "after_ms": since.elapsed().as_millis() as u64,
                        "error": error.to_string()});
                    note!("{line}");
                }
                self.ledger.record_failure();
            }
        }
    }
}
