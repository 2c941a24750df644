//! The topics of an OffsetCommit or TxnOffsetCommit, of which only the existing and authorized partitions
//! reach the coordinator.

use ottla_groups_core::offsets::{CommitPartition, CommitReply, CommitTopic};
use ottla_metadata::TopicImage;
use ottla_types::ErrorCode;

#[derive(Debug, Default)]
pub(super) struct CommitTopics<'a> {
    accepted: Vec<CommitTopic<'a>>,
    /// One code for each requested partition, which is `None` if the partition is among the accepted.
    codes: CommitReply,
}

impl<'a> CommitTopics<'a> {
    /// Adds the next topic of the request, with the result of authorizing it and looking it up.
    pub(super) fn push(
        &mut self,
        topic: Result<&'a TopicImage, ErrorCode>,
        requested: impl Iterator<Item = CommitPartition<'a>>,
    ) {
        let mut partitions = Vec::new();
        let codes = requested.map(|requested| match topic {
            Err(error) => error,
            Ok(topic) if topic.partition(requested.partition).is_none() => ErrorCode::UnknownTopicOrPartition,
            Ok(_) => {
                partitions.push(requested);
                ErrorCode::None
            }
        });
        self.codes.push(codes.collect());
        if let (Ok(topic), false) = (topic, partitions.is_empty()) {
            self.accepted.push(CommitTopic { name: &topic.name, topic_id: topic.id, partitions });
        }
    }

    /// Passes the accepted partitions, if any, to `commit`. Returns the codes of all partitions in request order.
    pub(super) async fn commit<F: Future<Output = Result<CommitReply, ErrorCode>>>(
        mut self,
        commit: impl FnOnce(Vec<CommitTopic<'a>>) -> F,
    ) -> CommitReply {
        if self.accepted.is_empty() {
            return self.codes;
        }
        let committed = commit(self.accepted).await;
        let accepted = self.codes.iter_mut().flatten().filter(|code| code.is_none());
        match committed {
            Ok(reply) => accepted.zip(reply.into_iter().flatten()).for_each(|(code, result)| *code = result),
            Err(error) => accepted.for_each(|code| *code = error),
        }
        self.codes
    }
}
