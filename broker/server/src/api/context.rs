//! Per-request state and helpers shared by all handlers.

use super::client::Client;
use super::quotas::RequestQuotas;
use ottla_metadata::Image;
use ottla_metadata::diagnostics::quote;
use ottla_node::network::{Part, RepeatLimit, Request, Response, Retained};
use ottla_protocol::list_response::{Entries, ListResponse};
use ottla_protocol::{ApiKey, EncodeError, ResponseBody, encode_response};
use ottla_replication::replicas::Partition;
use ottla_replication_core::fetch_session::{PartitionKey, TopicRef};
use ottla_types::{ErrorCode, TopicId};
use std::sync::Arc;

/// A request's header and its client, whose fields it has as well.
#[derive(Debug)]
pub struct Context {
    pub(super) client: Arc<Client>,
    pub key: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
    /// A handler lowers this when it drops the request before a long wait.
    pub retained: Retained,
    pub(super) quotas: RequestQuotas,
}

impl std::ops::Deref for Context {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Context {
    pub fn new(client: Arc<Client>, request: &Request) -> Self {
        Self {
            quotas: RequestQuotas::of(&client.broker, request),
            client,
            key: request.header.api_key,
            version: request.header.api_version,
            correlation_id: request.header.correlation_id,
            retained: Retained::of(request),
        }
    }

    /// Counts a response's error code in the metrics, ignoring success.
    pub fn count_error(&self, code: i16) {
        if code != 0 {
            self.broker.metrics.error(self.key.code(), ErrorCode::from_code(code));
        }
    }

    /// Logs a refused request and its sender, at most once a minute per client, API and error.
    pub fn log_refusal(&self, code: ErrorCode, reason: impl std::fmt::Display) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        let Some(suppressed) = LIMIT.pass((self.peer.ip(), &self.client_id, self.key.code(), code.code()))
        else {
            return;
        };
        let software = self.connection.software.get().map(|(name, version)| format!("{name} {version}"));
        let (api, version, client, peer) = (self.key, self.version, quote(&self.client_id), self.peer);
        tracing::warn!(
            software,
            suppressed,
            "refused {api} v{version} from client {client} at {peer}: {reason} ({code})"
        );
    }

    /// Logs and counts a request that can only be refused by closing the connection, as Kafka does.
    pub fn refuse_by_closing(&self, code: ErrorCode, reason: impl std::fmt::Display) -> Response {
        self.log_refusal(code, reason);
        self.count_error(code.code());
        Response::Close
    }

    /// The client's address as Kafka shows it in groups.
    pub fn client_host(&self) -> String {
        format!("/{}", self.peer.ip())
    }

    /// The latest published metadata image.
    pub fn image(&self) -> Arc<Image> {
        self.broker.metadata.image()
    }

    /// Looks up the local replica of a partition.
    ///
    /// # Errors
    /// `UnknownTopicOrPartition`, or `NotLeaderOrFollower` if only other brokers host it.
    pub fn replica(&self, topic: &str, partition: i32) -> Result<Arc<Partition>, ErrorCode> {
        self.broker.replicas.find(&self.broker.metadata, topic, partition)
    }

    /// Like [`Context::replica`], but by topic id. An unknown topic is `UnknownTopicId`.
    pub fn replica_by_id(
        &self,
        image: &Image,
        id: TopicId,
        partition: i32,
    ) -> Result<Arc<Partition>, ErrorCode> {
        if let Some(replica) =
            self.broker.replicas.topic_by_id(id).and_then(|topic| topic.partition(partition))
        {
            return Ok(replica);
        }
        match image.topic(id) {
            None => Err(ErrorCode::UnknownTopicId),
            Some(topic) if topic.partition(partition).is_some() => Err(ErrorCode::NotLeaderOrFollower),
            Some(_) => Err(ErrorCode::UnknownTopicOrPartition),
        }
    }

    /// Looks up a fetch session's partition by topic name or id.
    pub fn replica_of(&self, image: &Image, key: &PartitionKey) -> Result<Arc<Partition>, ErrorCode> {
        match &key.topic {
            TopicRef::Id(id) => self.replica_by_id(image, *id, key.partition),
            TopicRef::Name(name) => self.replica(name, key.partition),
        }
    }

    /// Encodes the response frame with its throttle time, and counts its error codes.
    pub fn reply(&self, mut body: impl ResponseBody) -> Response {
        self.complete(&mut body);
        self.or_close(
            encode_response(self.key, self.version, self.correlation_id, &body).map(Response::bytes),
        )
    }

    /// Like [`Self::reply`], with `entries` in place of the empty list of `rest`. The caller counts their errors.
    pub fn reply_with_list<Body: ListResponse>(&self, mut rest: Body, entries: Entries<Body>) -> Response {
        self.complete(&mut rest);
        let frame = entries.into_frame(self.correlation_id, &rest);
        self.or_close(frame.map(|parts| Response::Parts(parts.into_iter().map(Part::Bytes).collect())))
    }

    fn complete(&self, body: &mut impl ResponseBody) {
        if let throttle_time_ms @ 1.. = self.throttle_time_ms() {
            body.set_throttle_time_ms(throttle_time_ms);
        }
        body.each_code(&mut |code| self.count_error(code));
    }

    fn or_close(&self, encoded: Result<Response, EncodeError>) -> Response {
        match encoded {
            Ok(response) => response,
            Err(error) => {
                // Responses are ordered, so the connection cannot continue with one missing.
                tracing::error!(%error, client = self.client_id, "cannot encode the response; closing the connection");
                Response::Close
            }
        }
    }
}
