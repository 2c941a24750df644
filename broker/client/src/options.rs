//! What a client may be told.

use ottla_types::limits;
use std::fmt::Display;
use std::time::Duration;

/// Names and time-outs of a client.
#[derive(Debug, Clone)]
pub struct ClientOptions {
    /// Name in the broker's logs and metrics.
    pub client_id: String,
    /// Time for a connection to be made.
    pub connect_timeout: Duration,
    /// Time for an answer, beyond what the request itself lets the broker wait.
    pub request_timeout: Duration,
    /// Time over which failed operations are tried again.
    pub retry_timeout: Duration,
    /// A broker whose machine acknowledges nothing for so long is gone, see [`crate::notice_silence`]; if not given,
    /// only time-outs of requests tell.
    pub silence_timeout: Option<Duration>,
    /// Largest answer that is accepted, in bytes.
    pub max_response_bytes: usize,
    /// Receives the cause when an operation has been waiting or retrying for three seconds.
    pub on_delay: DelayListener,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            client_id: "ottla".to_owned(),
            connect_timeout: Duration::from_secs(10),
            request_timeout: Duration::from_secs(30),
            retry_timeout: Duration::from_secs(30),
            silence_timeout: None,
            max_response_bytes: limits::RESPONSE_BYTES,
            on_delay: DelayListener(None),
        }
    }
}

/// A function that is called repeatedly while an operation is delayed. It must not block.
#[derive(Debug, Clone, Copy)]
pub struct DelayListener(pub Option<fn(&dyn Display)>);

impl DelayListener {
    /// A leader election takes less than this.
    const THRESHOLD: Duration = Duration::from_secs(3);

    /// Reports the latest error of an operation that has been failing for `elapsed`.
    pub(crate) fn retrying(self, elapsed: Duration, cause: &dyn Display) {
        if let Some(listener) = self.0.filter(|_| elapsed >= Self::THRESHOLD) {
            listener(cause);
        }
    }

    /// Awaits `work`, and reports `cause` for as long as it is overdue.
    pub(crate) async fn during<T>(self, cause: impl Fn() -> String, work: impl Future<Output = T>) -> T {
        let Some(listener) = self.0 else { return work.await };
        let mut work = std::pin::pin!(work);
        loop {
            match tokio::time::timeout(Self::THRESHOLD, &mut work).await {
                Ok(done) => return done,
                Err(_) => listener(&cause()),
            }
        }
    }
}
