//! Asks the brokers what the client's user may do with a resource (KIP-430).
//!
//! The answer only spares the user a refusal. The brokers still authorize every request.

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeClusterRequest, DescribeGroupsRequest, GroupId, MetadataRequest,
    ShareGroupDescribeRequest, TopicName,
};
use ottla_client::{Admin, ClientError, GroupDescription};
use ottla_types::ErrorCode;
use ottla_types::acl::Operation;
use std::collections::{BTreeMap, BTreeSet};

/// The allowed operations, with a bit for the code of each. The default stands for unknown rights.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rights(Option<i32>);

impl Rights {
    /// A broker sends a negative number if it has not looked.
    fn of_response(error_code: i16, bits: i32) -> Self {
        match ErrorCode::from_code(error_code) {
            ErrorCode::None if bits >= 0 => Self(Some(bits)),
            ErrorCode::TopicAuthorizationFailed => Self(Some(0)),
            _ => Self(None),
        }
    }

    /// False if the rights are unknown.
    #[must_use]
    pub fn lack(self, operation: Operation) -> bool {
        self.0.is_some_and(|bits| bits & (1 << operation.code()) == 0)
    }
}

pub async fn on_topics(
    admin: &Admin,
    topics: BTreeSet<&str>,
) -> Result<BTreeMap<String, Rights>, ClientError> {
    let named =
        |name: &str| MetadataRequestTopic::default().with_name(Some(TopicName(name.to_owned().into())));
    let request = MetadataRequest::default()
        .with_topics(Some(topics.into_iter().map(named).collect()))
        .with_allow_auto_topic_creation(false)
        .with_include_topic_authorized_operations(true);
    let response = admin.client().any().await?.send(request).await?;
    let rights = response.topics.into_iter().filter_map(|topic| {
        let rights = Rights::of_response(topic.error_code, topic.topic_authorized_operations);
        Some((topic.name?.to_string(), rights))
    });
    Ok(rights.collect())
}

pub async fn on_topic(admin: &Admin, topic: &str) -> Result<Rights, ClientError> {
    Ok(on_topics(admin, [topic].into()).await?.remove(topic).unwrap_or_default())
}

pub async fn on_group(admin: &Admin, group: &GroupDescription) -> Result<Rights, ClientError> {
    let coordinator = admin.client().broker(group.coordinator).await?;
    let ids = vec![GroupId(group.id.clone().into())];
    // The three requests have the same fields, but no common trait.
    macro_rules! ask {
        ($request:expr) => {{
            let response = coordinator.send($request.with_include_authorized_operations(true)).await?;
            response
                .groups
                .first()
                .map(|group| Rights::of_response(group.error_code, group.authorized_operations))
        }};
    }
    let rights = match group.kind {
        "share" => ask!(ShareGroupDescribeRequest::default().with_group_ids(ids)),
        "consumer" => ask!(ConsumerGroupDescribeRequest::default().with_group_ids(ids)),
        _ => ask!(DescribeGroupsRequest::default().with_groups(ids)),
    };
    Ok(rights.unwrap_or_default())
}

/// A user without Describe on the cluster is told nothing, but may still have other rights on it.
pub async fn on_cluster(admin: &Admin) -> Result<Rights, ClientError> {
    let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    let response = admin.client().any().await?.send(request).await?;
    let rights = Rights::of_response(response.error_code, response.cluster_authorized_operations);
    Ok(if rights.lack(Operation::Describe) { Rights::default() } else { rights })
}
