//! The lower bound of a broker's cost: programs that do only the unavoidable work.
//!
//! `sink` receives Kafka-style frames into one reused buffer, computes the CRC-32C of each, appends it to a
//! file and echoes the correlation id. `source` responds to each request with a file range by `sendfile`.
//! `push` and `pull` are their clients, in separate processes so that their cost is not counted. `pace` sends
//! frames to `sink` at a fixed rate and reports the latency.
//!
//! Each connection has a blocking thread. At exit each program prints its CPU time as one line of JSON.
//!
//! `replica` and its `clients` give the bound for replicated small records. Each has one thread with epoll, and
//! the caller measures the CPU time.

mod arguments;
mod clients;
mod connections;
mod drive;
mod pace;
mod replica;
mod report;
mod sink;
mod source;

use std::io;
use std::process::ExitCode;

use arguments::Arguments;

const USAGE: &str = "\
usage: unavoidable sink   listen=127.0.0.1:20210 dir=DIR [connections=1] [segment-bytes=1073741824]
       unavoidable source listen=127.0.0.1:20211 file=FILE [connections=1]
       unavoidable push   to=127.0.0.1:20210 [bytes=4000000000] [frame-bytes=1000000] [in-flight=5]
       unavoidable pull   to=127.0.0.1:20211 [bytes=4000000000] [fetch-bytes=1048576]
       unavoidable pace   to=127.0.0.1:20210 [rate=2000] [seconds=20] [frame-bytes=1100]
       unavoidable replica dir=DIR [partitions=6] [producers=1] [consumers=1]
       unavoidable clients to=A,B,C [partitions=6] [producers=1] [consumers=1] [rate=500] [records=5000]
                           [record-bytes=1000] [linger-ms=0]

sink and source exit after that many connections have closed.";

fn main() -> ExitCode {
    let mut words = std::env::args().skip(1);
    let command = words.next().unwrap_or_default();
    let outcome = Arguments::parse(words).and_then(|arguments| match command.as_str() {
        "sink" => sink::run(&arguments),
        "source" => source::run(&arguments),
        "push" => drive::push(&arguments),
        "pull" => drive::pull(&arguments),
        "pace" => pace::run(&arguments),
        "replica" => replica::run(&arguments),
        "clients" => clients::run(&arguments),
        _ => Err(io::Error::other(USAGE)),
    });
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
