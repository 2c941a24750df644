//! A failed request, with what the user can do about it.

use hyper::StatusCode;
use ottla_client::{ApiError, ClientError};
use ottla_types::ErrorCode;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    pub status: StatusCode,
    pub message: String,
}

impl Error {
    pub fn new(status: StatusCode, message: impl ToString) -> Self {
        Self { status, message: message.to_string() }
    }

    pub fn invalid(message: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn not_found(message: impl ToString) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub fn conflict(message: impl ToString) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    pub fn unavailable(message: impl ToString) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    pub fn logged_out() -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "Your session has ended. Reload the page to log in again.")
    }

    pub fn is_denial(&self) -> bool {
        self.status == StatusCode::FORBIDDEN
    }

    /// Names the permission in a denial.
    pub fn needing(self, operation: &str) -> Self {
        let denial = format!(
            "You are not authorized: this needs {operation} on the topic. Ask an administrator for an ACL."
        );
        if self.is_denial() { Self::new(self.status, denial) } else { self }
    }

    pub fn title(&self) -> &'static str {
        match self.status {
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::FORBIDDEN => "Not allowed",
            StatusCode::SERVICE_UNAVAILABLE => "The cluster does not respond",
            _ => "This cannot be done",
        }
    }
}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        use ErrorCode::*;
        if let ClientError::Unsupported { address, .. } = &error {
            return Self::new(
                StatusCode::NOT_IMPLEMENTED,
                format!("The broker at {address} runs an older version. Finish the upgrade, or use the CLI."),
            );
        }
        let (status, advice) = match error.code() {
            Some(
                TopicAuthorizationFailed
                | GroupAuthorizationFailed
                | ClusterAuthorizationFailed
                | TransactionalIdAuthorizationFailed,
            ) => (StatusCode::FORBIDDEN, " Ask an administrator for an ACL."),
            Some(UnknownTopicOrPartition | GroupIdNotFound | TransactionalIdNotFound | ResourceNotFound) => {
                (StatusCode::NOT_FOUND, " It may have been deleted.")
            }
            _ if error.is_retriable() => {
                (StatusCode::SERVICE_UNAVAILABLE, " The overview shows the cluster's problems.")
            }
            _ => (StatusCode::BAD_REQUEST, ""),
        };
        let text = match &error {
            // The advice in these errors is for a client outside the cluster.
            ClientError::Connect { address, reason } | ClientError::Advertised { address, reason, .. } => {
                format!("cannot connect to {address}: {reason}")
            }
            other => other.to_string().replace(". (", " ("),
        };
        Self::new(status, format!("{}.{advice}", crate::view::format::capitalized(&text)))
    }
}

/// The result of a request for several resources that was sent for one.
pub fn only<T>(what: &str, results: impl IntoIterator<Item = std::result::Result<T, ApiError>>) -> Result<T> {
    let result =
        results.into_iter().next().ok_or_else(|| Error::unavailable("The broker sent no result."))?;
    Ok(result.map_err(|error| ClientError::refused(what, error))?)
}
