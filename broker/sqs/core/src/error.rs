//! The errors of SQS. SDKs know each by two codes, of which the second stems from the query protocol.

use ottla_types::{ApiError, ErrorCode};

pub type Result<T> = std::result::Result<T, Error>;

macro_rules! codes {
    ($($name:ident $status:literal $($query_code:literal)?,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Code {
            $($name,)*
        }

        impl Code {
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }

            #[must_use]
            pub const fn query_code(self) -> &'static str {
                match self {
                    $(Self::$name => [$($query_code,)? stringify!($name)][0],)*
                }
            }

            /// The status of the HTTP response.
            #[must_use]
            pub const fn status(self) -> u16 {
                match self {
                    $(Self::$name => $status,)*
                }
            }
        }
    };
}

codes! {
    AccessDeniedException 403 "AccessDenied",
    BatchEntryIdsNotDistinct 400 "AWS.SimpleQueueService.BatchEntryIdsNotDistinct",
    BatchRequestTooLong 400 "AWS.SimpleQueueService.BatchRequestTooLong",
    EmptyBatchRequest 400 "AWS.SimpleQueueService.EmptyBatchRequest",
    IncompleteSignature 400,
    InternalFailure 500,
    InvalidAction 400,
    InvalidAttributeName 400,
    InvalidAttributeValue 400,
    InvalidBatchEntryId 400 "AWS.SimpleQueueService.InvalidBatchEntryId",
    InvalidClientTokenId 403,
    InvalidMessageContents 400,
    InvalidParameterValue 400,
    MessageNotInflight 400 "AWS.SimpleQueueService.MessageNotInflight",
    MissingAction 400,
    MissingAuthenticationToken 403,
    MissingParameter 400,
    OverLimit 403,
    QueueDeletedRecently 400 "AWS.SimpleQueueService.QueueDeletedRecently",
    QueueDoesNotExist 400 "AWS.SimpleQueueService.NonExistentQueue",
    QueueNameExists 400 "QueueAlreadyExists",
    ReceiptHandleIsInvalid 404,
    RequestThrottled 403,
    ResourceNotFoundException 404,
    ServiceUnavailable 503,
    SignatureDoesNotMatch 403,
    TooManyEntriesInBatchRequest 400 "AWS.SimpleQueueService.TooManyEntriesInBatchRequest",
    UnsupportedOperation 400 "AWS.SimpleQueueService.UnsupportedOperation",
}

impl Code {
    pub fn because(self, message: impl Into<String>) -> Error {
        Error { code: self, message: message.into() }
    }

    #[must_use]
    pub const fn is_senders_fault(self) -> bool {
        self.status() < 500
    }

    /// SQS's word for the party at fault.
    #[must_use]
    pub const fn fault(self) -> &'static str {
        if self.is_senders_fault() { "Sender" } else { "Receiver" }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    pub code: Code,
    pub message: String,
}

impl Error {
    #[must_use]
    pub fn missing(parameter: &str) -> Self {
        Code::MissingParameter.because(format!("The request must contain the parameter {parameter}."))
    }

    /// A long value is shortened.
    pub fn invalid(parameter: &str, value: impl ToString, reason: &str) -> Self {
        let value = value.to_string();
        Code::InvalidParameterValue
            .because(format!("Value {value:.200} for parameter {parameter} is invalid. Reason: {reason}"))
    }

    #[must_use]
    pub fn no_queue() -> Self {
        Code::QueueDoesNotExist.because("The specified queue does not exist.")
    }

    /// Translates a broker's error. SDKs repeat a request that is throttled or finds the service unavailable.
    pub fn of_broker(code: ErrorCode, message: impl Into<String>) -> Self {
        let own = match code {
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed => Code::AccessDeniedException,
            ErrorCode::ThrottlingQuotaExceeded => Code::RequestThrottled,
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidRecord => {
                Code::InvalidParameterValue
            }
            ErrorCode::InvalidConfig => Code::InvalidAttributeValue,
            ErrorCode::UnknownServerError => Code::InternalFailure,
            _ if code.is_retriable() => Code::ServiceUnavailable,
            _ => Code::UnsupportedOperation,
        };
        own.because(message)
    }
}

impl From<ApiError> for Error {
    fn from(ApiError { code, message }: ApiError) -> Self {
        Self::of_broker(
            code,
            format!("{} ({code})", message.as_deref().unwrap_or("The queue cannot be served now.")),
        )
    }
}
