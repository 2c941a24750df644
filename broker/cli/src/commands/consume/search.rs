//! `ottla consume` without a group prints the records that its times and `--search` select.

use super::reader::Reader;
use super::render::Renderer;
use super::{ConsumeArgs, INTERRUPTED, StartPosition};
use crate::exit::Usage;
use crate::output::{self, note};
use anyhow::{anyhow, bail};
use ottla_client::{Fetched, FetchedRecord, Start};
use ottla_schemas::Reading;
use ottla_search::{Filter, Period, Unsearched};
use std::io::{BufWriter, Write};

const BUFFER_BYTES: usize = 64 << 10;

struct Search<'a> {
    period: Option<Period>,
    filter: Option<&'a Filter>,
    renderer: Renderer,
    /// Decodes for the filter if the renderer prints the stored bytes.
    own_reading: Option<Reading>,
    unsearched: Unsearched,
}

pub(super) async fn run(args: &ConsumeArgs, renderer: Renderer) -> anyhow::Result<()> {
    let mut search = Search::new(args, renderer).await?;
    if !args.quiet {
        search.explain();
    }
    let mut reader = Reader::open(&args.connect.connect().await?, args).await?;
    reader.assign(&reader.partitions.clone()).await?;
    tokio::select! {
        printed = search.print(&mut reader) => printed?,
        _ = tokio::signal::ctrl_c() => reader.stop(INTERRUPTED)?,
        () = output::closed() => return Ok(()),
    }
    if !args.quiet {
        note!("{}", reader.summary());
    }
    if let Some(report) = search.unsearched.report() {
        bail!("{report}; name a schema or a registry, or a format with --key-as or --value-as");
    }
    match search.renderer.reading.as_ref().and_then(Reading::outage) {
        Some(cause) => bail!("some records were printed as hex, because {cause}"),
        None => Ok(()),
    }
}

impl<'a> Search<'a> {
    async fn new(args: &'a ConsumeArgs, renderer: Renderer) -> anyhow::Result<Self> {
        let start_ms = match args.start() {
            StartPosition::At(Start::Timestamp(time_ms)) => Some(time_ms),
            _ => None,
        };
        let period =
            Period::new(start_ms, args.until).map_err(|reason| anyhow!(reason).context(Usage("--until")))?;
        let filter = args.search.as_ref();
        let needs_reading = filter.is_some() && renderer.reading.is_none();
        let own_reading = if needs_reading { Some(args.reading().await?) } else { None };
        Ok(Self { period, filter, renderer, own_reading, unsearched: Unsearched::default() })
    }

    fn explain(&self) {
        if let Some(period) = self.period {
            note!("reading {period}");
        }
        self.filter.iter().flat_map(|filter| filter.reading()).for_each(|sentence| note!("{sentence}"));
    }

    async fn print(&mut self, reader: &mut Reader<'_>) -> anyhow::Result<()> {
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, std::io::stdout());
        while let Some(fetched) = reader.next().await? {
            let mut printed = 0;
            for record in &fetched.records {
                if printed == reader.remaining() {
                    break;
                }
                if self.selects(&fetched, record).await {
                    self.renderer.prepare(&fetched.topic, record).await;
                    self.renderer.write(&mut out, &fetched.topic, fetched.partition, record)?;
                    printed += 1;
                }
            }
            out.flush()?;
            reader.add_printed(printed);
        }
        Ok(())
    }

    async fn selects(&mut self, fetched: &Fetched, record: &FetchedRecord) -> bool {
        if self.period.is_some_and(|period| !period.contains(record.timestamp)) {
            return false;
        }
        let reading = self.own_reading.as_mut().or(self.renderer.reading.as_mut());
        let Some((filter, reading)) = self.filter.zip(reading) else { return true };
        let Fetched { topic, partition, .. } = fetched;
        reading.prepare(topic, record.key.as_deref(), record.value.as_deref(), &record.headers).await;
        filter.matches(record, &reading.decoder).unwrap_or_else(|undecoded| {
            // A live tail may run for long before it reports them all.
            if self.unsearched.is_empty() {
                note!("warning: a record cannot be searched, because {}", undecoded.reason);
            }
            self.unsearched.add(format_args!("{topic}-{partition}"), record.offset, &undecoded);
            false
        })
    }
}
