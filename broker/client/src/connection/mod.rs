//! One pipelined connection to a broker, used by clients and between brokers.
//!
//! A writer task sends requests in the order in which they were queued, and a reader task matches responses by
//! correlation id. When either fails, all pending requests fail and the connection stays closed; reconnecting
//! is up to its owner. A request timeout also closes it, because all later responses queue behind the late one.

mod in_flight;
mod lock_step;
mod reader;
mod sasl;
mod transport;

pub use in_flight::ResponseSender;

use crate::error::ClientError;
use crate::options::ClientOptions;
use bytes::{BufMut, Bytes, BytesMut};
use in_flight::InFlight;
use kafka_protocol::protocol::{Decodable, Request};
use ottla_protocol::frame;
use ottla_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, ProduceResponse, WriteTxnMarkersResponse,
};
use ottla_protocol::write_txn_markers::WriteTxnMarkersRequest;
use ottla_protocol::{ApiKey, ProduceRequest, RequestBody, RequestHeader, StrBytes, api, encode_request};
use ottla_runtime::TcpStream;
use ottla_runtime::{ReadHalf, WriteHalf};
use ottla_types::ErrorCode;
use ottla_types::limits::REQUESTS_IN_FLIGHT;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncWriteExt, BufWriter};
use tokio::sync::{Mutex, mpsc, oneshot};

/// A connection to a broker. Clones share it; it closes when the last one is dropped.
#[derive(Debug, Clone)]
pub struct Connection {
    in_flight: Arc<InFlight>,
    outgoing: Outgoing,
    versions: Arc<BTreeMap<i16, (i16, i16)>>,
    is_ottla: bool,
    /// An empty client id is sent as null.
    client_id: Option<StrBytes>,
    request_timeout: Duration,
    max_response_elements: usize,
    on_delay: crate::DelayListener,
    peer_certificate: Option<Bytes>,
    /// `None` unless the connection has to re-authenticate.
    session: Option<Arc<Mutex<sasl::Session>>>,
}

#[derive(Debug, Clone)]
enum Outgoing {
    /// The queue of the writer task.
    Pipelined(mpsc::Sender<Bytes>),
    LockStep(Arc<Mutex<lock_step::Socket>>),
}

impl Connection {
    /// Connects to `host:port` and negotiates API versions.
    pub async fn open(address: &str, options: &ClientOptions) -> Result<Self, ClientError> {
        Self::open_raw(address, options).await?.negotiate().await
    }

    /// Connects without negotiating, which suffices for requests with an explicit version.
    pub async fn open_raw(address: &str, options: &ClientOptions) -> Result<Self, ClientError> {
        let failed = |reason: String| ClientError::Connect { address: address.to_owned(), reason };
        let cause = || format!("no connection to {address} yet; check the network and advertised.listeners");
        let stream = tokio::time::timeout(
            options.connect_timeout,
            options.on_delay.during(cause, TcpStream::connect(address)),
        )
        .await
        .map_err(|_| failed(format!("no answer within {:?}", options.connect_timeout)))?
        .map_err(|error| failed(error.to_string()))?;
        Self::from_stream(stream, address.to_owned(), address, options).await
    }

    /// Like [`Connection::open_raw`], for a stream that is already connected to `address`. With TLS, the
    /// broker's certificate must be valid for the host in `advertised`, which has the form `host:port`.
    pub async fn from_stream(
        stream: TcpStream,
        address: String,
        advertised: &str,
        options: &ClientOptions,
    ) -> Result<Self, ClientError> {
        let transport = transport::establish(stream, advertised, options).await?;
        let in_flight = Arc::new(InFlight::new(address));
        let outgoing = if options.is_lock_step {
            Outgoing::LockStep(Arc::new(Mutex::new(lock_step::Socket::new(transport.halves, options))))
        } else {
            Outgoing::Pipelined(start_tasks(transport.halves, &in_flight, options))
        };
        let connection = Self {
            in_flight,
            outgoing,
            versions: Arc::default(),
            is_ottla: false,
            client_id: Some(options.client_id.clone()).filter(|id| !id.is_empty()).map(StrBytes::from_string),
            request_timeout: options.request_timeout,
            // A decoded element takes far more memory than its bytes, which matters where the limit was lowered.
            max_response_elements: match options.max_response_bytes {
                bytes @ ..ottla_types::limits::RESPONSE_BYTES => bytes / 64 + 4_096,
                bytes => bytes,
            },
            on_delay: options.on_delay,
            peer_certificate: transport.peer_certificate,
            session: None,
        };
        match &options.sasl {
            Some(login) => connection.log_in(login).await,
            None => Ok(connection),
        }
    }

    /// The `host:port` of the broker.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.in_flight.address
    }

    /// The broker's certificate in DER format, if the connection uses TLS.
    #[must_use]
    pub fn peer_certificate(&self) -> Option<&[u8]> {
        self.peer_certificate.as_deref()
    }

    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.in_flight.closed.initialized()
    }

    /// Resolves when the connection fails or the broker closes it. Cancel safe.
    pub async fn closed(&self) {
        self.in_flight.closed.wait().await;
    }

    /// Fetches the broker's API versions, from which [`Connection::send`] chooses.
    pub async fn negotiate(mut self) -> Result<Self, ClientError> {
        let response = self.latest_api_versions().await?;
        let ranges = response.api_keys.iter().map(|api| (api.api_key, (api.min_version, api.max_version)));
        self.versions = Arc::new(ranges.collect());
        self.is_ottla = response.supported_features.iter().any(|feature| feature.name.starts_with("ottla."));
        Ok(self)
    }

    /// Whether the broker named a feature of Ottla in [`Connection::negotiate`].
    pub(crate) fn is_ottla(&self) -> bool {
        self.is_ottla
    }

    /// Sends ApiVersions in the latest version, and in version 0 if the broker rejects that.
    pub(crate) async fn latest_api_versions(&self) -> Result<ApiVersionsResponse, ClientError> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name("ottla".into())
            .with_client_software_version(env!("CARGO_PKG_VERSION").into());
        let response = self.api_versions(request, 4).await.map_err(|error| self.explain_close(error))?;
        if response.error_code == ErrorCode::UnsupportedVersion.code() {
            return self.api_versions(ApiVersionsRequest::default(), 0).await;
        }
        Ok(response)
    }

    /// A TLS listener closes a plaintext connection at its first request, and so does a starting broker.
    fn explain_close(&self, error: ClientError) -> ClientError {
        match error {
            ClientError::Closed { address, reason } if self.peer_certificate.is_none() => {
                let hint = "if the listener uses TLS, set security.protocol to SSL or SASL_SSL; otherwise the \
                    broker may still be starting, or waiting for a metadata quorum";
                let reason = reason.map_or(hint.to_owned(), |reason| format!("{reason}; {hint}"));
                ClientError::Closed { address, reason: Some(reason) }
            }
            error => error,
        }
    }

    async fn api_versions(
        &self,
        request: ApiVersionsRequest,
        version: i16,
    ) -> Result<ApiVersionsResponse, ClientError> {
        let body = self.exchange(&RequestBody::ApiVersions(request), version, self.request_timeout).await?;
        let first = self.decode(ApiKey::ApiVersions, version, body.clone());
        // A broker that does not know the version answers in version 0 (KIP-511).
        first.or_else(|_| self.decode(ApiKey::ApiVersions, 0, body)).map_err(|error| ClientError::Protocol {
            what: format!("{} is not a Kafka broker", self.address()),
            reason: error.to_string(),
        })
    }

    /// The inclusive range of versions that the broker supports for `key`.
    #[must_use]
    pub fn offered(&self, key: ApiKey) -> Option<(i16, i16)> {
        self.versions.get(&key.code()).copied()
    }

    /// The highest version of `key`, up to `max_version`, that both sides support.
    pub fn version(&self, key: ApiKey, max_version: i16) -> Result<i16, ClientError> {
        let ours = key.api();
        let min_version = if key == ApiKey::Produce { 3 } else { ours.min };
        let offered = self.offered(key);
        let unsupported = || ClientError::Unsupported {
            address: self.address().to_owned(),
            key,
            offered: offered.map_or("not at all".to_owned(), |(min, max)| format!("versions {min} to {max}")),
        };
        let (min, max) = offered.ok_or_else(unsupported)?;
        let best = max.min(max_version).min(max_client_version(key)).min(ours.max);
        if best < min.max(min_version) { Err(unsupported()) } else { Ok(best) }
    }

    /// Sends a request in the highest common version and decodes the response.
    ///
    /// # Errors
    /// Fails if there is no common version, the connection closes, or the request times out.
    pub async fn send<R>(&self, request: R) -> Result<R::Response, ClientError>
    where
        R: Request + Into<RequestBody>,
    {
        self.send_with(request, i16::MAX, Duration::ZERO).await
    }

    /// Like [`Connection::send`], with a version cap. `broker_wait` is the time for which the request allows the
    /// broker to delay its response, and extends the timeout.
    pub async fn send_with<R>(
        &self,
        request: R,
        max_version: i16,
        broker_wait: Duration,
    ) -> Result<R::Response, ClientError>
    where
        R: Request + Into<RequestBody>,
    {
        let body: RequestBody = request.into();
        let key = body.key();
        let version = self.version(key, max_version)?;
        let response = self.exchange(&body, version, self.request_timeout + broker_wait).await?;
        self.decode(key, version, response).map_err(|error| self.in_flight.malformed(key, error))
    }

    /// The codec allocates whatever an array declares, so the lengths are validated first.
    fn decode<R: Decodable>(&self, key: ApiKey, version: i16, mut body: Bytes) -> Result<R, String> {
        ottla_protocol::check_response(key, version, &body, self.max_response_elements)
            .map_err(|error| error.to_string())?;
        R::decode(&mut body, api::generated_version(key, version)).map_err(|error| error.to_string())
    }

    /// Sends a Produce request by topic name. Returns `None` for `acks=0`, which has no response.
    pub async fn produce(&self, request: ProduceRequest) -> Result<Option<ProduceResponse>, ClientError> {
        let version = self.version(ApiKey::Produce, 12)?;
        let broker_wait = Duration::from_millis(request.timeout_ms.max(0).unsigned_abs().into());
        let is_one_way = request.acks == 0;
        let body = RequestBody::Produce(request);
        if is_one_way {
            self.enqueue(&body, version, None).await?;
            return Ok(None);
        }
        let mut response = self.exchange(&body, version, self.request_timeout + broker_wait).await?;
        ProduceResponse::decode(&mut response, version)
            .map(Some)
            .map_err(|error| self.in_flight.malformed(ApiKey::Produce, error))
    }

    /// Sends transaction markers, whose request has a type of its own in `ottla_protocol`.
    pub(crate) async fn write_txn_markers(
        &self,
        request: WriteTxnMarkersRequest,
    ) -> Result<WriteTxnMarkersResponse, ClientError> {
        let key = ApiKey::WriteTxnMarkers;
        let version = self.version(key, i16::MAX)?;
        let body = RequestBody::WriteTxnMarkers(request);
        let mut response = self.exchange(&body, version, self.request_timeout).await?;
        WriteTxnMarkersResponse::decode(&mut response, version)
            .map_err(|error| self.in_flight.malformed(key, error))
    }

    /// Sends a request in an explicit version and returns the undecoded response body.
    pub async fn exchange(
        &self,
        body: &RequestBody,
        version: i16,
        timeout: Duration,
    ) -> Result<Bytes, ClientError> {
        if let Outgoing::LockStep(socket) = &self.outgoing {
            let mut encoded = BytesMut::new();
            encode_request(body, version, &mut encoded).map_err(|error| unencodable(body.key(), error))?;
            return self.exchange_in_step(socket, body.key(), version, &encoded, timeout).await;
        }
        self.await_response(body.key(), timeout, |sender| self.enqueue(body, version, Some(sender))).await
    }

    /// Like [`Connection::exchange`], for the encoded body of one of Ottla's own APIs. A broker that does not
    /// know the API closes the connection.
    pub async fn exchange_raw(
        &self,
        key: ApiKey,
        version: i16,
        body: &[u8],
        timeout: Duration,
    ) -> Result<Bytes, ClientError> {
        if let Outgoing::LockStep(socket) = &self.outgoing {
            return self.exchange_in_step(socket, key, version, body, timeout).await;
        }
        self.await_response(key, timeout, |sender| self.enqueue_raw(key, version, body, Some(sender))).await
    }

    /// Queues an encoded request, waiting only for space in the queue. No timeout applies to the `response`,
    /// which must be `None` exactly if the API is one-way.
    pub async fn enqueue_raw(
        &self,
        key: ApiKey,
        version: i16,
        body: &[u8],
        response: Option<ResponseSender>,
    ) -> Result<(), ClientError> {
        let header = self.header(key, version);
        let frame = frame::request(&header, body.len(), |out| {
            out.put_slice(body);
            Ok(())
        });
        self.enqueue_frame(&header, frame, response).await
    }

    async fn enqueue(
        &self,
        body: &RequestBody,
        version: i16,
        response: Option<ResponseSender>,
    ) -> Result<(), ClientError> {
        let header = self.header(body.key(), version);
        let frame = frame::request(&header, 0, |out| {
            encode_request(body, version, out).map_err(|error| error.to_string())
        });
        self.enqueue_frame(&header, frame, response).await
    }

    async fn enqueue_frame(
        &self,
        header: &RequestHeader,
        frame: Result<Bytes, String>,
        response: Option<ResponseSender>,
    ) -> Result<(), ClientError> {
        let frame = frame.map_err(|reason| unencodable(header.api_key, reason))?;
        let Outgoing::Pipelined(queue) = &self.outgoing else {
            return Err(unencodable(header.api_key, "a connection in lock step cannot queue requests"));
        };
        let _session = self.current_session().await?;
        // The request is registered first, because the response may arrive before this task runs again.
        if let Some(sender) = response {
            self.in_flight.register(header, sender)?;
        }
        queue.send(frame).await.map_err(|_| self.in_flight.closed_error(None))
    }

    async fn await_response<F: Future<Output = Result<(), ClientError>>>(
        &self,
        key: ApiKey,
        timeout: Duration,
        enqueue: impl FnOnce(ResponseSender) -> F,
    ) -> Result<Bytes, ClientError> {
        let exchange = async {
            let (sender, receiver) = oneshot::channel();
            enqueue(sender).await?;
            receiver.await.unwrap_or_else(|_| Err(self.in_flight.closed_error(None)))
        };
        let cause = || format!("{} has not responded to {key}", self.address());
        tokio::time::timeout(timeout, self.on_delay.during(cause, exchange)).await.unwrap_or_else(|_| {
            let error = self.timed_out(key, timeout);
            self.in_flight.close(&error);
            Err(error)
        })
    }

    fn timed_out(&self, key: ApiKey, after: Duration) -> ClientError {
        ClientError::TimedOut { address: self.address().to_owned(), what: key.to_string(), after }
    }

    fn header(&self, api_key: ApiKey, api_version: i16) -> RequestHeader {
        RequestHeader {
            api_key,
            api_version,
            correlation_id: self.in_flight.next_id(),
            client_id: self.client_id.clone(),
        }
    }
}

/// Caps the APIs whose later versions need features that this client lacks, such as topic ids or cordoning.
fn max_client_version(key: ApiKey) -> i16 {
    match key {
        ApiKey::OffsetCommit | ApiKey::OffsetFetch => 9,
        ApiKey::DescribeLogDirs | ApiKey::ApiVersions => 4,
        ApiKey::WriteTxnMarkers => 1,
        ApiKey::AddRaftVoter => 0,
        _ => i16::MAX,
    }
}

fn unencodable(key: ApiKey, reason: impl ToString) -> ClientError {
    ClientError::Protocol { what: format!("cannot encode the {key} request"), reason: reason.to_string() }
}

/// Starts the reader and the writer, and returns the writer's queue.
fn start_tasks(
    (reading, writing): (ReadHalf, WriteHalf),
    in_flight: &Arc<InFlight>,
    options: &ClientOptions,
) -> mpsc::Sender<Bytes> {
    let (outgoing, queue) = mpsc::channel(REQUESTS_IN_FLIGHT);
    let reader = tokio::spawn(ottla_runtime::pooled(reader::read(
        reading,
        in_flight.clone(),
        options.max_response_bytes,
        options.response_memory.clone(),
    )));
    let (requests, write_timeout) = (in_flight.clone(), options.write_timeout);
    ottla_runtime::spawn(async move {
        let written = write(writing, queue, &requests, write_timeout).await;
        // Either the last handle was dropped or the connection is dead, so no response is awaited.
        reader.abort();
        requests.close(&requests.closed_error(written.err().map(|error| error.to_string())));
    });
    outgoing
}

/// The writer task. Small frames that are queued together share a system call; large ones bypass the buffer.
async fn write(
    half: WriteHalf,
    mut queue: mpsc::Receiver<Bytes>,
    in_flight: &InFlight,
    timeout: Option<Duration>,
) -> std::io::Result<()> {
    let mut half = BufWriter::new(half);
    while !in_flight.closed.initialized()
        && let Some(frame) = queue.recv().await
    {
        let written = async {
            half.write_all(&frame).await?;
            if queue.is_empty() { half.flush().await } else { Ok(()) }
        };
        match timeout {
            Some(timeout) => tokio::time::timeout(timeout, written).await??,
            None => written.await?,
        }
    }
    // Bytes are still buffered only if the connection has failed, and then a flush could hang.
    half.into_inner().shutdown().await
}
