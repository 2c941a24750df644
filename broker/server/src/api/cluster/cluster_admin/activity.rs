//! Reports traffic, sizes and lag, without the topics and groups that the client may not describe.

use super::failed;
use crate::activity::groups::Selection;
use crate::api::Context;
use ottla_protocol::cluster_admin::AdminResponse;
use ottla_protocol::cluster_admin::activity::{Activity, ManagedKind, Query};
use ottla_storage::Retention;
use ottla_types::acl::{Operation, Resource};

pub(super) async fn describe(context: &Context, query: Query) -> AdminResponse {
    let monitor = &context.broker.activity;
    let sees_topic = |name: &str| context.may_describe_topic(name);
    let sees_group = |id: &str| context.may(Operation::Describe, Resource::group(id));
    let may_on_cluster = |operation| context.may(operation, Resource::CLUSTER);
    // The CLI asks these too, and needs no history.
    if !matches!(query, Query::Progress { .. } | Query::Retention { .. }) {
        monitor.record_query();
    }
    let activity = match query {
        Query::Topics { name } => {
            let read =
                || monitor.topics(name.as_deref()).into_iter().filter(|it| sees_topic(&it.name)).collect();
            Activity { topics: context.broker.admission.run_heavy(read).await, ..Activity::default() }
        }
        Query::Groups {} => groups(context, None, "").await,
        Query::MatchingGroups { topic, text } => groups(context, topic.as_deref(), &text).await,
        Query::Traffic { topic: None, period } if may_on_cluster(Operation::Describe) => {
            monitor.broker_traffic(period)
        }
        Query::Traffic { topic, period } => monitor.topic_traffic(topic.as_deref(), period, sees_topic),
        Query::Lag { group, period } if sees_group(&group) => monitor.group_lag(&group, period, sees_topic),
        Query::Progress { group } if sees_group(&group) => {
            match monitor.group_progress(&group, sees_topic).await {
                Ok(progress) => Activity { progress, ..Activity::default() },
                Err(code) => return failed(code, "this broker cannot read the group now".to_owned()),
            }
        }
        Query::Retention { topic, ms, bytes } if sees_topic(&topic) => {
            let retained_from = monitor.retained_from(&topic, Retention { ms, bytes }).await;
            Activity { retained_from, ..Activity::default() }
        }
        Query::Lag { .. } | Query::Progress { .. } | Query::Retention { .. } => Activity::default(),
        Query::Managed { kind, mut names } => {
            // Whoever may change a setting or a quota must learn that the operator would revert it.
            names.retain(|name| match kind {
                ManagedKind::Topic => {
                    sees_topic(name) || context.may(Operation::DescribeConfigs, Resource::topic(name))
                }
                ManagedKind::User => {
                    may_on_cluster(Operation::Describe) || may_on_cluster(Operation::DescribeConfigs)
                }
            });
            monitor.managed.describe(kind, &names, context.broker.clock.now_ms())
        }
    };
    AdminResponse::Activity(activity)
}

async fn groups(context: &Context, topic: Option<&str>, text: &str) -> Activity {
    let list = context.broker.activity.groups().await;
    let select = || {
        list.select(&Selection {
            topic,
            text,
            sees_group: &|id| context.may(Operation::Describe, Resource::group(id)),
            sees_topic: &|name| context.may_describe_topic(name),
        })
    };
    context.broker.admission.run_heavy(select).await
}
