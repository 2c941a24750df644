//! Shows the records of one batch to a visitor.
//!
//! The console holds one decompressed batch at a time. So a scan that has to wait ends, and the next one resumes it.

use super::pace;
use ottla_access::gateway::Gateway;
use ottla_decode::{Decoder, SchemaId, Side};
use ottla_records::control::{self, ControlRecord, Marker};
use ottla_records::{BatchError, BatchHeader, RecordBatch, RecordRef};
use ottla_schemas::Reading;
use ottla_search::Record;
use std::ops::{ControlFlow, Range};
use std::time::{Duration, Instant};

const RECORDS_PER_CHECK: usize = 32;
/// With a schema, a small batch can take long to decode. Other requests then run after this time.
const TURN: Duration = Duration::from_millis(10);
/// A turn is at least so many times longer than the decompression that each turn repeats.
const TURN_TO_SETUP: u32 = 8;

pub type Visitor<'a> = &'a mut dyn FnMut(Seen<'_>) -> ControlFlow<()>;

pub struct Seen<'a> {
    pub offset: i64,
    pub time_ms: i64,
    pub record: &'a RecordRef<'a>,
    pub batch: &'a BatchHeader,
    /// The reason why a `read_committed` consumer does not get the record.
    pub label: Option<&'static str>,
    /// Has the schemas of this record.
    pub decoder: &'a Decoder,
}

pub struct Scan<'a> {
    pub batch: &'a RecordBatch,
    pub range: &'a Range<i64>,
    pub label: Option<&'static str>,
    pub gateway: &'a Gateway,
}

enum Stop {
    End(ControlFlow<()>),
    MissingSchema(Side, SchemaId),
    TurnIsOver,
}

impl Scan<'_> {
    pub async fn run(
        &self,
        reading: &mut Reading,
        visit: Visitor<'_>,
    ) -> Result<ControlFlow<()>, BatchError> {
        if self.batch.header.record_count == 0 {
            return Ok(ControlFlow::Continue(()));
        }
        self.batch.verify_crc()?;
        reading.retry_if_due();
        let mut passed = 0;
        loop {
            match self.resume(&mut passed, reading, visit)? {
                Stop::End(flow) => return Ok(flow),
                Stop::MissingSchema(side, id) => reading.load(side, id).await,
                Stop::TurnIsOver => {}
            }
            tokio::task::yield_now().await;
        }
    }

    /// `passed` counts the records that are done.
    fn resume(&self, passed: &mut usize, reading: &Reading, visit: Visitor<'_>) -> Result<Stop, BatchError> {
        let began = Instant::now();
        let batch = &self.batch.header;
        let records = self.batch.records(self.gateway.memory().console_decompressed_bytes())?;
        let marker =
            batch.is_control().then(|| match records.clone().next().map(|record| control::parse(&record?)) {
                Some(Ok(ControlRecord::EndTransaction { marker: Marker::Commit, .. })) => "Commit marker",
                Some(Ok(ControlRecord::EndTransaction { marker: Marker::Abort, .. })) => "Abort marker",
                _ => "Control record",
            });
        let label = marker.or(self.label);
        // The bytes of a marker have no schema, although they can look like it.
        let plain = Decoder::default();
        let decoder = if batch.is_control() { &plain } else { &reading.decoder };
        let is_paced = self.gateway.has_producers();
        let records_per_check = if decoder.has_schemas() { 1 } else { RECORDS_PER_CHECK };
        let mut turn = None;
        let mut unread = records.refs();
        unread.by_ref().take(*passed).for_each(drop);
        while let Some(record) = &unread.next() {
            if passed.is_multiple_of(records_per_check) {
                let elapsed = began.elapsed();
                if elapsed > *turn.get_or_insert_with(|| TURN + elapsed * TURN_TO_SETUP) {
                    return Ok(Stop::TurnIsOver);
                }
                if is_paced {
                    pace::rest_if_due();
                }
            }
            let record = record.as_ref().map_err(BatchError::clone)?;
            let offset = batch.base_offset.saturating_add(record.offset_delta.into());
            if self.range.contains(&offset) {
                let missing =
                    |side| Some(Stop::MissingSchema(side, record.part(side, decoder)?.missing_schema()?));
                if reading.has_registry()
                    && let Some(stop) = missing(Side::Key).or_else(|| missing(Side::Value))
                {
                    return Ok(stop);
                }
                let flow =
                    visit(Seen { offset, time_ms: record.timestamp(batch), record, batch, label, decoder });
                if flow.is_break() {
                    return Ok(Stop::End(flow));
                }
            }
            *passed += 1;
        }
        Ok(Stop::End(ControlFlow::Continue(())))
    }
}
