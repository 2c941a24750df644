//! A failed request, with what the user can do about it.

use hyper::StatusCode;
use ottla_admin::change::ChangeError;
use ottla_client::{ApiError, ClientError};
use ottla_types::ErrorCode;

/// Ends a denial that does not name the permission.
pub const ACL_ADVICE: &str = " Ask an administrator for an ACL.";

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

    /// Replaces a denial by one that names the operation on the topic.
    pub fn needing(self, operation: &str) -> Self {
        let denial = Self::new(self.status, format!("You are not authorized.{ACL_ADVICE}"));
        if self.is_denial() { denial.naming(&format!("{operation} on the topic")) } else { self }
    }

    /// Adds the permissions to a denial that does not name any.
    pub fn naming(self, permissions: &str) -> Self {
        let advice = format!(" This needs {permissions}, which an administrator can grant with an ACL.");
        Self { message: self.message.replace(ACL_ADVICE, &advice), ..self }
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
        let (status, advice) = match error.code() {
            Some(
                TopicAuthorizationFailed
                | GroupAuthorizationFailed
                | ClusterAuthorizationFailed
                | TransactionalIdAuthorizationFailed,
            ) => (StatusCode::FORBIDDEN, ACL_ADVICE),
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

impl From<ChangeError> for Error {
    fn from(error: ChangeError) -> Self {
        let outcome = crate::view::format::capitalized(&error.to_string());
        let cause = Self::from(error.cause);
        Self::new(cause.status, format!("{outcome}. {}", cause.message))
    }
}

/// The result of a request for several resources that was sent for one.
pub fn only<T>(what: &str, results: impl IntoIterator<Item = std::result::Result<T, ApiError>>) -> Result<T> {
    let result =
        results.into_iter().next().ok_or_else(|| Error::unavailable("The broker sent no result."))?;
    Ok(result.map_err(|error| ClientError::refused(what, error))?)
}
