//! Writes errors into responses.

use ottla_protocol::{ErrorFields, StrBytes};
use ottla_types::ApiError;

pub trait WithResult: ErrorFields + Sized {
    /// Sets the code and the message if `result` is an error.
    fn with_result(mut self, result: Result<(), ApiError>) -> Self {
        if let Err(ApiError { code, message }) = result {
            self.set_error(code, message.map(StrBytes::from_string));
        }
        self
    }
}

impl<T: ErrorFields> WithResult for T {}

/// The response or entry, or else an empty one with the error.
pub fn or_error<T: WithResult + Default>(result: Result<T, ApiError>) -> T {
    result.unwrap_or_else(|error| T::default().with_result(Err(error)))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
    use kafka_protocol::messages::*;
    use ottla_protocol::ResponseBody;

    #[test]
    fn codes_are_visited_at_every_depth() {
        let partition = MetadataResponsePartition::default().with_error_code(5);
        let topic = MetadataResponseTopic::default().with_error_code(3).with_partitions(vec![partition]);
        let response = MetadataResponse::default().with_topics(vec![topic]);
        let mut codes = Vec::new();
        response.each_code(&mut |code| codes.push(code));
        assert_eq!(codes, [3, 5, 0]);
    }
}
