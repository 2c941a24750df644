//! Client errors. The CLI prints their messages unchanged.

use ottla_protocol::ApiKey;
use ottla_types::ErrorCode;
use std::time::Duration;

/// An error returned by a broker.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.describe())]
pub struct ApiError {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl ApiError {
    /// Converts a response's error code and message into a `Result`.
    pub fn check(code: i16, message: Option<impl Into<String>>) -> Result<(), Self> {
        match ErrorCode::from_code(code) {
            ErrorCode::None => Ok(()),
            code => Err(Self { code, message: message.map(Into::into).filter(|text| !text.is_empty()) }),
        }
    }

    /// Like [`ApiError::check`], for responses without a message field.
    pub fn check_code(code: i16) -> Result<(), Self> {
        Self::check(code, None::<String>)
    }

    fn describe(&self) -> String {
        match &self.message {
            Some(message) => format!("{message} ({})", self.code),
            None => format!("{} ({})", default_message(self.code), self.code),
        }
    }
}

/// Describes common error codes when the broker sends no message.
fn default_message(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => "no such topic or partition",
        ErrorCode::TopicAlreadyExists => "the topic already exists",
        ErrorCode::InvalidTopicException => "invalid topic name",
        ErrorCode::InvalidReplicationFactor => "the replication factor exceeds the number of brokers",
        ErrorCode::InvalidPartitions => "invalid number of partitions",
        ErrorCode::InvalidConfig => "invalid configuration value",
        ErrorCode::OffsetOutOfRange => "the offset is not in the log",
        ErrorCode::MessageTooLarge => "the batch is larger than max.message.bytes allows",
        ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend => {
            "fewer replicas are in sync than min.insync.replicas requires"
        }
        ErrorCode::NotLeaderOrFollower | ErrorCode::LeaderNotAvailable => {
            "the partition has no leader, or its leader has changed"
        }
        ErrorCode::NotController => "this broker is not the controller",
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed => "not authorized",
        ErrorCode::KafkaStorageError => "the broker's disk or bucket failed",
        ErrorCode::UnsupportedVersion => "the broker does not support this request",
        ErrorCode::NonEmptyGroup => "the group has members; stop them first",
        ErrorCode::InconsistentGroupProtocol => {
            "the group has another type, or its members use another assignor"
        }
        ErrorCode::GroupIdNotFound => "no such group",
        ErrorCode::TransactionalIdNotFound => "no such transactional id",
        ErrorCode::ConcurrentTransactions => "the previous transaction is still being completed",
        ErrorCode::CoordinatorNotAvailable | ErrorCode::CoordinatorLoadInProgress => {
            "the coordinator is not ready yet"
        }
        ErrorCode::RequestTimedOut => "the request timed out on the broker",
        _ => "the broker rejected the request",
    }
}

/// A failed client operation. Fields named `what` describe the operation for the user.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    #[error(
        "cannot connect to {address}: {reason}; is a broker running there? (start one with `ottla broker`)"
    )]
    Connect { address: String, reason: String },
    /// The cluster was reached, but not the address that one of its brokers advertises.
    #[error(
        "cannot connect to broker {broker} at {address}: {reason}; the broker is down, or this address from its \
         advertised.listeners does not work from here{}",
        if address.contains(".svc") { " (run the client inside Kubernetes: kubectl port-forward is not enough)" } else { "" }
    )]
    Advertised {
        broker: i32,
        /// The `host:port` from the cluster's metadata.
        address: String,
        /// The error of the name lookup or the connection.
        reason: String,
    },
    /// No bootstrap address or known broker is reachable.
    #[error("none of the brokers can be reached: {}", tried.join("; "))]
    NoBroker {
        /// The error message of each attempt.
        tried: Vec<String>,
    },
    /// The broker was reached, but its certificate or its TLS parameters are not acceptable.
    #[error("the TLS handshake with {address} failed: {reason}")]
    Tls { address: String, reason: String },
    /// The broker rejected the login, or could not prove that it knows the user.
    #[error("SASL authentication with {address} failed: {reason}")]
    Authentication { address: String, reason: String },
    /// The connection closed before the response arrived.
    #[error("{address} closed the connection{}", reason.as_deref().map(|why| format!(": {why}")).unwrap_or_default())]
    Closed { address: String, reason: Option<String> },
    #[error("{address} did not answer {what} within {after:?}")]
    TimedOut { address: String, what: String, after: Duration },
    /// The broker and this client have no version of the API in common.
    #[error("{address} does not offer {key} in a version this client knows ({offered})")]
    Unsupported { address: String, key: ApiKey, offered: String },
    /// A request could not be encoded, or a response could not be decoded.
    #[error("{what}: {reason}")]
    Protocol { what: String, reason: String },
    /// The broker responded with an error code.
    #[error("{what}: {error}")]
    Refused { what: String, error: ApiError },
    /// The caller passed invalid arguments or used a closed producer.
    #[error("{0}")]
    Misuse(String),
}

impl ClientError {
    pub fn refused(what: impl Into<String>, error: ApiError) -> Self {
        ClientError::Refused { what: what.into(), error }
    }

    /// The broker's error code, if it returned one.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ClientError::Refused { error, .. } => Some(error.code),
            _ => None,
        }
    }

    /// Whether a retry may succeed.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            ClientError::Refused { error, .. } => error.code.is_retriable(),
            ClientError::Connect { .. }
            | ClientError::Advertised { .. }
            | ClientError::NoBroker { .. }
            | ClientError::Closed { .. }
            | ClientError::TimedOut { .. } => true,
            ClientError::Tls { .. }
            | ClientError::Authentication { .. }
            | ClientError::Unsupported { .. }
            | ClientError::Protocol { .. }
            | ClientError::Misuse(_) => false,
        }
    }
}
