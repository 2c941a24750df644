//! Runs the libraries for schemas in a child process of the same binary, with limits on memory and time.
//!
//! The child reads one job as JSON from stdin, writes its result to stdout, and ends. Whatever else happens to it
//! becomes an error of that job.

use crate::source::Language;
use crate::{Encoded, Encoder, Result, Source, Target, brief};
use ottla_decode::Schema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;
use tokio::sync::Mutex;

/// The name under which the binary is called as a worker. Its only argument is its memory in bytes.
const PROGRAM_NAME: &str = "ottla-schema-worker";
const CPU_SECONDS: libc::rlim_t = 5;
const SECONDS: u32 = 20;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);
const STACK_BYTES: libc::rlim_t = 4 << 20;
const MAX_REPLY_BYTES: u64 = 16 << 20;

#[derive(Serialize, Deserialize)]
enum Job {
    Compile(Source),
    Encode(Target, String),
}

/// The limits of the workers, of which one runs at a time.
#[derive(Debug, Clone, Copy)]
pub struct Worker {
    pub memory_bytes: usize,
}

impl Worker {
    pub async fn compile(self, source: Source) -> Result<Schema> {
        if source.language == Language::Json {
            return Ok(Schema::Json);
        }
        self.run(Job::Compile(source)).await
    }

    /// Does what an [`Encoder`] does, for one key or value.
    pub async fn encode(self, target: Target, json: String) -> Result<Encoded> {
        // With a queue of their own, at most one of these jobs is ahead of a search.
        static ENCODING: Mutex<()> = Mutex::const_new(());
        let turn = tokio::time::timeout(QUEUE_TIMEOUT, ENCODING.lock()).await;
        let _turn = turn.map_err(|_| "other records take too long to encode, so try again later")?;
        self.run(Job::Encode(target, json)).await
    }

    async fn run<T: DeserializeOwned + Send + 'static>(self, job: Job) -> Result<T> {
        static RUNNING: Mutex<()> = Mutex::const_new(());
        let turn = RUNNING.lock().await;
        let finished = tokio::task::spawn_blocking(move || {
            // The turn lasts as long as the process, even if the caller goes away.
            let _turn = turn;
            let mut child =
                self.start().map_err(|error| format!("no process for the schema can start: {error}"))?;
            let reply = exchange(&mut child, &job);
            _ = child.kill();
            _ = child.wait();
            reply.unwrap_or_else(|| Err(self.failure()))
        });
        finished.await.map_err(brief)?
    }

    fn failure(self) -> String {
        let mebibytes = self.memory_bytes >> 20;
        format!(
            "the schema needs more than {mebibytes} MiB of memory or {CPU_SECONDS} seconds, or is malformed"
        )
    }

    fn start(self) -> io::Result<Child> {
        // On Linux this path still works after an upgrade has replaced the file.
        let program =
            if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { std::env::current_exe()? };
        let mut command = Command::new(program);
        command.arg0(PROGRAM_NAME).arg(self.memory_bytes.to_string()).env_clear();
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()
    }
}

/// Returns `None` if the child has died. It writes nothing before it has read all, so the pipes cannot deadlock.
fn exchange<T: DeserializeOwned>(child: &mut Child, job: &Job) -> Option<Result<T>> {
    write_json(child.stdin.take()?, job).ok()?;
    serde_json::from_reader(BufReader::new(child.stdout.take()?.take(MAX_REPLY_BYTES))).ok()
}

fn write_json(pipe: impl Write, value: &impl Serialize) -> io::Result<()> {
    let mut pipe = BufWriter::new(pipe);
    serde_json::to_writer(&mut pipe, value)?;
    pipe.flush()
}

/// Does one job if this process is a worker. Every program that uses a [`Worker`] must begin with this.
#[must_use]
pub fn serve_if_called() -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    arguments.next().filter(|name| name == PROGRAM_NAME)?;
    let memory_bytes = arguments.next()?.to_str()?.parse().ok()?;
    let served = limit_this_process(memory_bytes).and_then(|()| serve());
    Some(if served.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn serve() -> io::Result<()> {
    match serde_json::from_reader(io::stdin().lock())? {
        Job::Compile(source) => write_json(io::stdout(), &source.compile().map_err(brief)),
        Job::Encode(target, json) => write_json(
            io::stdout(),
            &Encoder::new(&target).and_then(|encoder| encoder.encode(&json)).map_err(brief),
        ),
    }
}

fn limit_this_process(memory_bytes: libc::rlim_t) -> io::Result<()> {
    let limits = [
        (libc::RLIMIT_DATA, memory_bytes),
        (libc::RLIMIT_STACK, STACK_BYTES),
        (libc::RLIMIT_CPU, CPU_SECONDS),
        (libc::RLIMIT_CORE, 0),
    ];
    for (resource, limit) in limits {
        // SAFETY: the pointer is that of a value which lives through the call.
        let has_failed =
            unsafe { libc::setrlimit(resource, &libc::rlimit { rlim_cur: limit, rlim_max: limit }) } != 0;
        let error = io::Error::last_os_error();
        // A denial means that the limit is lower already. Other systems than Linux cannot limit memory in this way.
        if has_failed && error.kind() != io::ErrorKind::PermissionDenied && cfg!(target_os = "linux") {
            return Err(error);
        }
    }
    // SAFETY: neither call takes a pointer. The default action of the signal ends the process.
    unsafe {
        libc::signal(libc::SIGALRM, libc::SIG_DFL);
        libc::alarm(SECONDS);
    }
    Ok(())
}
