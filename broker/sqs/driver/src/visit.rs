//! One user's request: its permissions and quotas, which are those of the same user's Kafka clients.

use crate::Service;
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use ottla_client::{Admin, ClientError, ClientOptions};
use ottla_metadata::quota::{Limit, Limits};
use ottla_node::authorization::{Action, Caller, Intent};
use ottla_node::network::ConnectionInfo;
use ottla_node::network::delegation::SQS;
use ottla_node::quotas::ClientUsage;
use ottla_protocol::ApiKey;
use ottla_security::sasl::FailureReason;
use ottla_sqs_core::signature::Signature;
use ottla_sqs_core::{Code, Error, Queue, Result, names};
use ottla_types::TimestampMs;
use ottla_types::acl::{Operation, Resource, ResourceType};
use ottla_types::quota::QuotaKey;
use ottla_types::security::{AccessSecret, Principal};
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::SemaphorePermit;
use tokio::time::{sleep, timeout};

/// Quotas for a client id apply to all SQS requests under this one.
const CLIENT_ID: &str = "sqs";
const DEFAULT_REGION: &str = "us-east-1";
const MAX_REGION_BYTES: usize = 64;
/// A request that its quota would delay for longer is refused, before the SDK's timeout repeats it.
const MAX_THROTTLE_MS: u64 = 5_000;
const ADMIN_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone)]
pub struct Visit {
    pub service: Arc<Service>,
    connection: Arc<ConnectionInfo>,
    /// The secret that has signed the request.
    secret: Option<AccessSecret>,
    limits: Option<Arc<Limits>>,
    /// The scheme and the host under which the client has reached this broker.
    origin: String,
    pub region: String,
}

/// A client that acts as the user.
pub struct UserAdmin<'a> {
    pub admin: Admin,
    _turn: SemaphorePermit<'a>,
}

pub fn failure(error: ClientError) -> Error {
    match error.code() {
        Some(code) => Error::of_broker(code, error.to_string()),
        None if error.is_retriable() => Code::ServiceUnavailable.because(error.to_string()),
        None => Code::UnsupportedOperation.because(error.to_string()),
    }
}

pub fn access_secret(service: &Service, user: &str) -> Result<AccessSecret> {
    service.entrance.authenticator.access_secret(user).map_err(|reason| match reason {
        FailureReason::StaleMetadata => {
            Code::ServiceUnavailable.because("This broker is cut off from its cluster.")
        }
        _ => Code::InvalidClientTokenId.because("The access key id is unknown; see `ottla user access-key`."),
    })
}

impl Visit {
    /// Takes the request's head, which would otherwise keep the connection's buffer while a poll waits.
    pub fn new(
        service: &Arc<Service>,
        principal: &Principal,
        secret: Option<AccessSecret>,
        peer: SocketAddr,
        parts: Parts,
    ) -> Result<Self> {
        let header = |name| parts.headers.get(name).map(|value| value.as_bytes()).unwrap_or_default();
        let host = Authority::try_from(header("host")).map_err(|_| Error::missing("Host"))?;
        let is_https = service.entrance.tls.is_some() || header("x-forwarded-proto") == b"https";
        let region = Signature::of(&parts).ok().map(|signature| signature.region);
        let region = region.filter(|region| region.len() <= MAX_REGION_BYTES && names::is_plain(region));
        Ok(Self {
            service: service.clone(),
            connection: ConnectionInfo::of_user(0, SQS, principal, peer),
            secret,
            limits: service.entrance.metadata.client_limits(principal.name(), CLIENT_ID).map(Arc::from),
            origin: format!("{}://{host}", if is_https { "https" } else { "http" }),
            region: region.unwrap_or(DEFAULT_REGION).to_owned(),
        })
    }

    pub fn url_of(&self, queue: &str) -> String {
        names::url(&self.origin, queue)
    }

    pub fn now(&self) -> TimestampMs {
        self.service.entrance.clock.wall_ms()
    }

    /// A poll or a move task may outlast its key.
    pub fn require_key(&self) -> Result<()> {
        let Some(secret) = &self.secret else { return Ok(()) };
        let present = access_secret(&self.service, self.connection.principal().name())?;
        let replaced = || Code::SignatureDoesNotMatch.because("The access key has been replaced.");
        (present == *secret).then_some(()).ok_or_else(replaced)
    }

    fn allows(&self, api: ApiKey, action: Action<'_>) -> bool {
        let entrance = &self.service.entrance;
        let caller = Caller { connection: &self.connection, api, client_id: CLIENT_ID };
        !entrance.authorization.is_enabled()
            || entrance.authorization.allows(Some(entrance.metadata.peek().acls()), caller, action)
    }

    /// `api` is the Kafka request that does the same, for the audit log.
    pub fn authorize(&self, api: ApiKey, operation: Operation, resource: Resource<'_>) -> Result<()> {
        if self.allows(api, Action { operation, resource, intent: Intent::Required }) {
            return Ok(());
        }
        let kind = if resource.resource_type == ResourceType::Group { "group" } else { "topic" };
        let (principal, name) = (self.connection.principal(), resource.name);
        Err(Code::AccessDeniedException
            .because(format!("{principal} lacks the {operation} permission on {kind} {name:.250}.")))
    }

    /// Checks a permission on the queue's group, and on all its topics.
    pub fn authorize_queue(&self, api: ApiKey, operation: Operation, queue: &Queue) -> Result<()> {
        self.authorize(api, operation, Resource::group(&queue.name))?;
        queue.topics.iter().try_for_each(|topic| self.authorize(api, operation, Resource::topic(&topic.name)))
    }

    /// Whether the user may know if this queue exists. A sender has only a permission on its topic.
    pub fn may_see(&self, name: &str, queue: Option<&Queue>) -> bool {
        let may_describe = |resource| {
            self.allows(
                ApiKey::Metadata,
                Action { operation: Operation::Describe, resource, intent: Intent::Lookup },
            )
        };
        let topic = queue.and_then(|queue| queue.target().ok()).map_or(name, |topic| &topic.name);
        may_describe(Resource::group(name)) || may_describe(Resource::topic(topic))
    }

    fn usage(&self) -> &ClientUsage {
        &self.service.entrance.usage
    }

    fn limit(&self, key: QuotaKey) -> Option<&Limit> {
        self.limits.as_ref()?.get(key)
    }

    /// Charges a byte rate, and returns the pause that is due.
    pub fn charge(&self, key: QuotaKey, bytes: usize) -> u64 {
        match self.limit(key) {
            None => 0,
            Some(limit) if key == QuotaKey::ProducerByteRate => self.usage().record_send(limit, bytes),
            Some(limit) => self.usage().record_share_fetch(limit, bytes),
        }
    }

    /// Waits until the user is within a quota again. Nothing has been done for a request that this refuses.
    pub async fn keep_quota(&self, key: QuotaKey) -> Result<()> {
        let Some(limit) = self.limit(key) else { return Ok(()) };
        let throttle_ms = match key {
            QuotaKey::RequestPercentage => self.usage().record_request_time(limit, Duration::ZERO),
            _ => self.charge(key, 0),
        };
        if throttle_ms > 0 {
            self.usage().report_throttle(key, limit, throttle_ms.min(MAX_THROTTLE_MS));
            sleep(Duration::from_millis(throttle_ms.min(MAX_THROTTLE_MS))).await;
        }
        if throttle_ms > MAX_THROTTLE_MS {
            return Err(
                Code::RequestThrottled.because(format!("The user has exceeded the quota {}.", key.name()))
            );
        }
        Ok(())
    }

    /// Runs an action within `request_percentage`.
    pub async fn metered<T>(&self, action: impl Future<Output = Result<T>>) -> Result<T> {
        let limit = self.limit(QuotaKey::RequestPercentage);
        self.keep_quota(QuotaKey::RequestPercentage).await?;
        let mut action = std::pin::pin!(action);
        poll_fn(|cx| {
            let Some(limit) = limit else { return action.as_mut().poll(cx) };
            let started = Instant::now();
            let polled = action.as_mut().poll(cx);
            self.usage().record_request_time(limit, started.elapsed());
            polled
        })
        .await
    }

    pub async fn admin(&self) -> Result<UserAdmin<'_>> {
        let busy =
            || Code::RequestThrottled.because("Too many queues are being changed. Repeat the request.");
        let turn = timeout(ADMIN_TIMEOUT, self.service.admins.acquire())
            .await
            .map_err(|_| busy())?
            .map_err(|_| busy())?;
        let options = ClientOptions {
            client_id: CLIENT_ID.to_owned(),
            request_timeout: ADMIN_TIMEOUT,
            retry_timeout: ADMIN_TIMEOUT,
            ..ClientOptions::default()
        };
        let client =
            self.service.entrance.connect(self.connection.principal().clone(), self.connection.peer, options);
        Ok(UserAdmin { admin: Admin::new(client.await.map_err(failure)?), _turn: turn })
    }
}
