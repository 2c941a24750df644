//! Ottla's extensions to the admin API: restart permits, cordoning, broker status and decommissioning.
//!
//! Any broker accepts these requests and forwards them to the active controller. A response reflects state
//! confirmed by a majority of the voters. A timeout or error never implies consent; callers must retry.

use super::cluster::with_fenced_brokers;
use super::{Admin, check_error};
use crate::client::Backoff;
use crate::connection::Connection;
use crate::error::{ApiError, ClientError};
use kafka_protocol::messages::{BrokerId, UnregisterBrokerRequest};
use ottla_protocol::ApiKey;
use ottla_protocol::cluster_admin::{
    self, AdminRequest, AdminResponse, BrokerReport, ClusterStatus, Disconnected, MetadataState, NearLimit,
    PermitDecision, PermitRequest,
};
use ottla_types::ErrorCode;
use std::time::{Duration, Instant};

/// Time allowed for the broker to find the active controller, on top of the request timeout.
const CONTROLLER_LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

impl Admin {
    /// Returns the status of every registered broker and a summary of partition health.
    pub async fn cluster_status(&self) -> Result<ClusterStatus, ClientError> {
        match self.control("the cluster's status", &AdminRequest::DescribeCluster {}).await? {
            AdminResponse::Cluster(status) => Ok(status),
            other => Err(unexpected("the cluster's status", &other)),
        }
    }

    /// Checks whether the broker returned by [`crate::Client::any`] has current metadata. Completes within a
    /// few seconds. Apache Kafka and older Ottla versions do not support this request.
    pub async fn check_metadata(&self) -> Result<MetadataState, ClientError> {
        let what = "the state of the metadata";
        match exchange(
            &self.client().any().await?,
            what,
            &AdminRequest::CheckMetadata {},
            CONTROLLER_LOOKUP_TIMEOUT,
        )
        .await?
        {
            AdminResponse::Metadata(state) => Ok(state),
            other => Err(unexpected(what, &other)),
        }
    }

    /// Awaits a request that only Ottla knows. Returns `None` if repeating it would never give an answer, because the
    /// brokers are Kafka or too old, or because the user lacks the permission on the cluster.
    pub async fn if_offered<T>(
        &self,
        request: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<Option<T>, ClientError> {
        use ErrorCode::{ClusterAuthorizationFailed, InvalidRequest, UnsupportedVersion};
        // Kafka would close the connection, which cannot be told from a failure.
        if !self.client().any().await?.is_ottla() {
            return Ok(None);
        }
        request.await.map(Some).or_else(|error| match error.code() {
            Some(ClusterAuthorizationFailed | InvalidRequest | UnsupportedVersion) => Ok(None),
            _ => Err(error),
        })
    }

    /// Like [`Admin::check_metadata`], for the broker with this id.
    pub async fn check_metadata_of(&self, broker: i32) -> Result<MetadataState, ClientError> {
        let what = format!("the state of the metadata of broker {broker}");
        match self.ask_broker(broker, &what, AdminRequest::CheckMetadata {}).await? {
            AdminResponse::Metadata(state) => Ok(state),
            other => Err(unexpected(&what, &other)),
        }
    }

    /// Reports on one broker's disks, followers and groups. Apache Kafka and older Ottla versions do not
    /// support this request.
    pub async fn broker_report(&self, broker: i32) -> Result<BrokerReport, ClientError> {
        let what = format!("the report of broker {broker}");
        match self.ask_broker(broker, &what, AdminRequest::DescribeBroker {}).await? {
            AdminResponse::Broker(report) => Ok(*report),
            other => Err(unexpected(&what, &other)),
        }
    }

    /// The limits that one broker is near or has reached.
    pub async fn near_limits(&self, broker: i32) -> Result<Vec<NearLimit>, ClientError> {
        let what = format!("the limits of broker {broker}");
        match self.ask_broker(broker, &what, AdminRequest::DescribeLimits {}).await? {
            AdminResponse::Limits { near } => Ok(near),
            other => Err(unexpected(&what, &other)),
        }
    }

    /// Like [`Admin::broker_report`], but also reaches a broker that is fenced, at the cost of another request.
    pub async fn registered_broker_report(&self, broker: i32) -> Result<BrokerReport, ClientError> {
        let what = format!("the report of broker {broker}");
        let timeout = self.client().options().request_timeout;
        let connection = self.registered_broker(broker).await?;
        match exchange(&connection, &what, &AdminRequest::DescribeBroker {}, timeout).await? {
            AdminResponse::Broker(report) => Ok(*report),
            other => Err(unexpected(&what, &other)),
        }
    }

    /// Closes the connections that `principal`, such as `User:alice`, has to one broker.
    pub async fn disconnect(&self, broker: i32, principal: &str) -> Result<Disconnected, ClientError> {
        let (what, timeout) = (format!("disconnecting {principal}"), self.client().options().request_timeout);
        let request = AdminRequest::Disconnect { principal: principal.to_owned() };
        match exchange(&self.registered_broker(broker).await?, &what, &request, timeout).await? {
            AdminResponse::Disconnected(result) => Ok(result),
            other => Err(unexpected(&what, &other)),
        }
    }

    /// Returns the contents of a file for `ottla recover --from-backup`, which include this cluster's credentials.
    pub async fn backup_metadata(&self) -> Result<bytes::Bytes, ClientError> {
        self.backup_metadata_with(false).await
    }

    /// Like [`Self::backup_metadata`], and can include the logins with which mirrors read their sources.
    pub async fn backup_metadata_with(
        &self,
        with_mirror_credentials: bool,
    ) -> Result<bytes::Bytes, ClientError> {
        match self
            .control("a metadata backup", &AdminRequest::BackUpMetadata { with_mirror_credentials })
            .await?
        {
            AdminResponse::Backup(contents) => Ok(contents),
            other => Err(unexpected("a metadata backup", &other)),
        }
    }

    /// Requests a restart permit. Unless this is a dry run, the broker holds a granted permit from now on,
    /// and repeating the request renews it. A denial is returned as `Ok`.
    pub async fn ask_permit(&self, ask: PermitRequest) -> Result<PermitDecision, ClientError> {
        let what = format!("a permit to restart broker {}", ask.broker);
        match self.control(&what, &AdminRequest::AskPermit(ask)).await? {
            AdminResponse::Permit(permit) => Ok(permit),
            other => Err(unexpected(&what, &other)),
        }
    }

    /// Permits all brokers to stop at once, for a full cluster shutdown.
    pub async fn permit_all(&self, duration_ms: i64, reason: &str) -> Result<(), ClientError> {
        let request = AdminRequest::PermitAll { duration_ms, reason: reason.to_owned() };
        self.execute("a permit for all brokers", &request).await
    }

    /// Releases an unused permit. Fails if the permit is no longer held.
    pub async fn release_permit(&self, broker: i32, epoch: i64) -> Result<(), ClientError> {
        let what = format!("permit {epoch} of broker {broker}");
        self.execute(&what, &AdminRequest::ReleasePermit { broker, epoch }).await
    }

    /// Excludes a broker from replica placement, or readmits it. A cordoned broker without replicas also
    /// leaves the voter set.
    pub async fn cordon(&self, broker: i32, cordoned: bool) -> Result<(), ClientError> {
        self.execute(&format!("broker {broker}"), &AdminRequest::Cordon { broker, cordoned }).await
    }

    /// Permanently removes a broker. Fails while it is running, hosts replicas or is a voter.
    pub async fn unregister(&self, broker: i32) -> Result<(), ClientError> {
        self.execute(&format!("broker {broker}"), &AdminRequest::Unregister { broker, force: false }).await
    }

    /// Removes a broker without safety checks, as Kafka's tools do. A running broker registers again.
    pub async fn force_unregister(&self, broker: i32) -> Result<(), ClientError> {
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(broker));
        let response = self.send_to_controller(request, |response| response.error_code).await?;
        check_error(response.error_code, response.error_message.as_ref())
            .map_err(|error| ClientError::refused(format!("unregistering broker {broker}"), error))
    }

    /// Connects to a broker even if it is fenced.
    async fn registered_broker(&self, id: i32) -> Result<Connection, ClientError> {
        let brokers = self.client().any().await?.send(with_fenced_brokers()).await?.brokers;
        match brokers.iter().find(|broker| broker.broker_id == id && broker.is_fenced) {
            Some(fenced) => self.client().open(&crate::client::address(&fenced.host, fenced.port)).await,
            None => self.client().broker(id).await,
        }
    }

    async fn execute(&self, what: &str, request: &AdminRequest) -> Result<(), ClientError> {
        match self.control(what, request).await? {
            AdminResponse::Done {} => Ok(()),
            other => Err(unexpected(what, &other)),
        }
    }

    /// Sends the request, retrying on another broker after a lost connection or while no controller is known.
    /// Retrying is safe because all these requests are idempotent.
    pub(super) async fn control(
        &self,
        what: &str,
        request: &AdminRequest,
    ) -> Result<AdminResponse, ClientError> {
        let options = self.client().options();
        let timeout = options.request_timeout + CONTROLLER_LOOKUP_TIMEOUT;
        let deadline = Instant::now() + options.retry_timeout;
        let mut backoff = Backoff::default();
        let mut attempt = 0;
        loop {
            let call = async {
                exchange(&self.connection_for_attempt(attempt).await?, what, request, timeout).await
            };
            let error = match call.await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let retriable = matches!(error, ClientError::Closed { .. } | ClientError::TimedOut { .. })
                || error.code() == Some(ErrorCode::NotController);
            if !retriable || Instant::now() >= deadline {
                return Err(error);
            }
            attempt += 1;
            backoff.wait(self.client(), error).await;
        }
    }

    /// Rotates through the brokers, because the previous one may be cut off from the controller.
    pub(super) async fn connection_for_attempt(&self, attempt: usize) -> Result<Connection, ClientError> {
        if attempt > 0
            && let Ok(ids) = self.client().broker_ids().await
            && let Some(id) = attempt.checked_rem(ids.len()).and_then(|at| ids.get(at))
            && let Ok(connection) = self.client().broker(*id).await
        {
            return Ok(connection);
        }
        self.client().any().await
    }
}

pub(super) async fn exchange(
    connection: &Connection,
    what: &str,
    request: &AdminRequest,
    timeout: Duration,
) -> Result<AdminResponse, ClientError> {
    let body = cluster_admin::to_bytes(request);
    let bytes = connection.exchange_raw(ApiKey::ClusterAdmin, cluster_admin::VERSION, &body, timeout).await?;
    match AdminResponse::decode(&bytes) {
        Ok(AdminResponse::Failed { code, message }) => Err(ClientError::refused(
            what,
            ApiError { code: ErrorCode::from_code(code), message: Some(message) },
        )),
        response => response.map_err(|reason| ClientError::Protocol { what: what.to_owned(), reason }),
    }
}

pub(super) fn unexpected(what: &str, response: &AdminResponse) -> ClientError {
    ClientError::Protocol { what: what.to_owned(), reason: format!("unexpected response: {response:?}") }
}
