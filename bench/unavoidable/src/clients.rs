//! The producers and consumers of three `replica` processes, in an open loop on one thread.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use crate::arguments::Arguments;
use crate::connections::{Connections, put_frame};
use crate::replica::{FETCH, PRODUCE};

const BROKERS: usize = 3;
/// These are the sizes of Kafka's batch header, and of a record's framing with a key of 8 bytes.
const BATCH_OVERHEAD_BYTES: usize = 61;
const RECORD_OVERHEAD_BYTES: usize = 17;
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

struct Clients {
    /// Each producer and then each consumer has a connection to each broker.
    connections: Connections,
    consumers: usize,
    record_bytes: usize,
    produces: u64,
    fetches: u64,
    acknowledged: u64,
    undelivered_bytes: usize,
}

/// Prints a line before the load and one after it, and keeps the connections until standard input closes.
pub fn run(arguments: &Arguments) -> io::Result<()> {
    let producers = arguments.number("producers", 1)?.max(1) as usize;
    let partitions = arguments.number("partitions", 6)?.max(1);
    let rate = arguments.number("rate", 500)?.max(1);
    let linger = Duration::from_millis(arguments.number("linger-ms", 0)?);
    let mut clients = Clients::connect(arguments, producers)?;
    // Each request in the making has a deadline, a connection, and the partition of each record.
    let mut lingering: Vec<(Instant, usize, Vec<u32>)> = Vec::new();
    println!("{{\"event\":\"begin\"}}");
    let (begin, random) = (Instant::now(), RandomState::new());
    for number in 0..arguments.number("records", 5_000)? {
        let due = begin + Duration::from_secs_f64(number as f64 / rate as f64);
        for (deadline, connection, records) in lingering.extract_if(.., |request| request.0 <= due) {
            clients.produce_at(deadline, connection, records)?;
        }
        let partition = (random.hash_one(number) % partitions) as u32;
        let connection = number as usize % producers * BROKERS + partition as usize % BROKERS;
        match lingering.iter_mut().find(|request| request.1 == connection) {
            Some((_, _, records)) => records.push(partition),
            None => lingering.push((due + linger, connection, vec![partition])),
        }
    }
    for (deadline, connection, records) in lingering {
        clients.produce_at(deadline, connection, records)?;
    }
    clients.drain()?;
    let [produces, fetches] =
        [clients.produces, clients.fetches].map(|count| count as f64 / begin.elapsed().as_secs_f64());
    println!("{{\"produces_per_s\":{produces:.1},\"fetches_per_s\":{fetches:.1}}}");
    io::copy(&mut io::stdin(), &mut io::sink()).map(drop)
}

impl Clients {
    fn connect(arguments: &Arguments, producers: usize) -> io::Result<Self> {
        let brokers: Vec<_> = arguments.text("to")?.split(',').collect();
        if brokers.len() != BROKERS {
            return Err(io::Error::other("to=... needs three addresses"));
        }
        let consumers = arguments.number("consumers", 1)? as usize;
        let count = (producers + consumers) * BROKERS;
        let streams = brokers.iter().cycle().take(count).map(TcpStream::connect);
        let mut connections = Connections::new(streams.collect::<io::Result<_>>()?)?;
        (producers * BROKERS..count).for_each(|index| connections.send(index, FETCH, &[]));
        let record_bytes = arguments.number("record-bytes", 1_000)? as usize + RECORD_OVERHEAD_BYTES;
        Ok(Self {
            connections,
            consumers,
            record_bytes,
            produces: 0,
            fetches: 0,
            acknowledged: 0,
            undelivered_bytes: 0,
        })
    }

    fn produce_at(&mut self, moment: Instant, connection: usize, mut records: Vec<u32>) -> io::Result<()> {
        while let Some(left) = moment.checked_duration_since(Instant::now()) {
            self.turn(left)?;
        }
        records.sort_unstable();
        let mut body = Vec::new();
        for batch in records.chunk_by(PartialEq::eq) {
            put_frame(&mut body, batch[0], &vec![7; BATCH_OVERHEAD_BYTES + batch.len() * self.record_bytes]);
        }
        self.connections.send(connection, PRODUCE, &body);
        self.produces += 1;
        self.undelivered_bytes += body.len() * self.consumers;
        Ok(())
    }

    fn drain(&mut self) -> io::Result<()> {
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        while self.acknowledged < self.produces || self.undelivered_bytes > 0 {
            let left = deadline.checked_duration_since(Instant::now());
            self.turn(left.ok_or_else(|| io::Error::other("records were not acknowledged or delivered"))?)?;
        }
        Ok(())
    }

    fn turn(&mut self, timeout: Duration) -> io::Result<()> {
        self.connections.turn(Some(timeout), |connections, from, tag, body| {
            if tag == FETCH {
                self.undelivered_bytes -= body.len();
                self.fetches += 1;
                connections.send(from, FETCH, &[]);
            } else {
                self.acknowledged += 1;
            }
            Ok(())
        })
    }
}
