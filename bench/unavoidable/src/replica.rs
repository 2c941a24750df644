//! One of three processes that replicate small records with only the unavoidable work.
//!
//! A leader writes each batch of a request and sends the request to both followers, which write it and reply.
//! It then acknowledges the request, and delivers it from memory to each consumer when that consumer asks.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::hint::black_box;
use std::io::{self, ErrorKind};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;

use crc_fast::{CrcAlgorithm, checksum};

use crate::arguments::Arguments;
use crate::connections::{Connections, take_frame};

/// The body of this request has a frame for each batch, whose tag is the partition.
pub const PRODUCE: u32 = 0;
pub const FETCH: u32 = 1;
const REPLICATE: u32 = 2;
const REPLICATED: u32 = 3;
/// The first connections lead to the followers.
const FOLLOWERS: usize = 2;

#[derive(Default)]
struct Replica {
    /// Each partition has a file and its length.
    logs: Vec<(File, u64)>,
    /// The connection and the body of each request that a follower still lacks, oldest first.
    uncommitted: VecDeque<(usize, Vec<u8>)>,
    /// How many of the uncommitted requests each follower has.
    replicated: [usize; FOLLOWERS],
    /// The committed bytes from `log_start` on, which some consumer has not received.
    committed: Vec<u8>,
    log_start: usize,
    /// The position of each connection that has fetched.
    positions: Vec<Option<usize>>,
    waiting: Vec<usize>,
    consumers: usize,
}

/// Prints its address, reads those of its peers from standard input, and serves until a connection closes.
pub fn run(arguments: &Arguments) -> io::Result<()> {
    let mut replica = Replica { consumers: arguments.number("consumers", 1)? as usize, ..Replica::default() };
    let directory = Path::new(arguments.text("dir")?);
    fs::create_dir_all(directory)?;
    for partition in 0..arguments.number("partitions", 6)? {
        replica.logs.push((File::create(directory.join(format!("{partition}.log")))?, 0));
    }
    let listener = TcpListener::bind("127.0.0.1:0")?;
    println!("{{\"address\":\"{}\"}}", listener.local_addr()?);
    let peers = io::stdin().lines().take(FOLLOWERS).map(|line| TcpStream::connect(line?));
    let clients = arguments.number("producers", 1)? as usize + replica.consumers;
    let streams =
        peers.chain(listener.incoming().take(FOLLOWERS + clients)).collect::<io::Result<Vec<_>>>()?;
    replica.positions = vec![None; streams.len()];
    let mut connections = Connections::new(streams)?;
    loop {
        match connections
            .turn(None, |connections, from, tag, body| replica.handle(connections, from, tag, body))
        {
            Err(error) if matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) => {
                return Ok(());
            }
            outcome => outcome?,
        }
        replica.commit(&mut connections);
        replica.deliver(&mut connections);
    }
}

impl Replica {
    fn handle(
        &mut self,
        connections: &mut Connections,
        from: usize,
        tag: u32,
        body: &[u8],
    ) -> io::Result<()> {
        match tag {
            PRODUCE => {
                self.append(body)?;
                (0..FOLLOWERS).for_each(|follower| connections.send(follower, REPLICATE, body));
                self.uncommitted.push_back((from, body.to_vec()));
            }
            REPLICATE => {
                self.append(body)?;
                connections.send(from, REPLICATED, &[]);
            }
            REPLICATED => self.replicated[from] += 1,
            FETCH => self.waiting.push(from),
            _ => return Err(io::Error::other(format!("{tag} is no request"))),
        }
        Ok(())
    }

    fn append(&mut self, mut batches: &[u8]) -> io::Result<()> {
        while let Some((partition, batch)) = take_frame(&mut batches) {
            let (file, length) =
                self.logs.get_mut(partition as usize).ok_or_else(|| io::Error::other("unknown partition"))?;
            black_box(checksum(CrcAlgorithm::Crc32Iscsi, batch));
            file.write_all_at(batch, *length)?;
            *length += batch.len() as u64;
        }
        Ok(())
    }

    fn commit(&mut self, connections: &mut Connections) {
        let count = self.replicated[0].min(self.replicated[1]);
        self.replicated = self.replicated.map(|replicated| replicated - count);
        for (producer, body) in self.uncommitted.drain(..count) {
            connections.send(producer, PRODUCE, &[]);
            self.committed.extend_from_slice(&body);
        }
    }

    fn deliver(&mut self, connections: &mut Connections) {
        if self.committed.is_empty() {
            return;
        }
        let end = self.log_start + self.committed.len();
        self.waiting.retain(|&consumer| {
            let position = self.positions[consumer].replace(end).unwrap_or(0);
            if position < end {
                connections.send(consumer, FETCH, &self.committed[position - self.log_start..]);
            }
            position == end
        });
        let positions = self.positions.iter().flatten();
        if positions.clone().count() == self.consumers {
            let slowest = positions.min().copied().unwrap_or(end);
            self.committed.drain(..slowest - self.log_start);
            self.log_start = slowest;
        }
    }
}
