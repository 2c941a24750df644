//! `ottla ready` queries a broker's `/readyz`, as a health check for an image without a shell or curl.

use anyhow::{Context, ensure};
use clap::Args;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: u64 = 8192;
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
pub(crate) struct ReadyArgs {
    /// Address of the broker's metrics and health endpoints.
    #[arg(long, value_name = "HOST:PORT", env = "OTTLA_HTTP_LISTENER", default_value = "127.0.0.1:9644")]
    http: String,
    /// Time to keep retrying while the broker is not ready, in seconds or with a unit.
    #[arg(long, default_value = "0s", value_name = "DURATION", value_parser = crate::args::seconds)]
    wait: Duration,
}

pub(crate) async fn run(args: ReadyArgs) -> anyhow::Result<()> {
    let address = if args.http.starts_with(':') { format!("127.0.0.1{}", args.http) } else { args.http };
    let start = Instant::now();
    loop {
        let result = tokio::time::timeout(RESPONSE_TIMEOUT, probe(&address)).await;
        match result.context("no response").flatten() {
            Err(_) if start.elapsed() < args.wait => tokio::time::sleep(RETRY_BACKOFF).await,
            // The cause is flattened, because a broken pipe would count as success.
            Err(error) => anyhow::bail!("the broker at {address} is not ready: {error}"),
            Ok(()) => return Ok(()),
        }
    }
}

async fn probe(address: &str) -> anyhow::Result<()> {
    let mut stream = TcpStream::connect(address).await?;
    // An HTTP/1.0 response has no chunks, and ends with the connection.
    stream.write_all(b"GET /readyz HTTP/1.0\r\n\r\n").await?;
    let mut response = String::new();
    stream.take(MAX_RESPONSE_BYTES).read_to_string(&mut response).await?;
    let (head, reason) = response.split_once("\r\n\r\n").context("this is not an HTTP listener")?;
    ensure!(head.split(' ').nth(1) == Some("200"), "{}", reason.trim().escape_debug());
    Ok(())
}
