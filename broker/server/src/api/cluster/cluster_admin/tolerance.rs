//! Answers the requests about the cluster's tolerance from this broker's image.

use crate::api::Context;
use ottla_controller::BrokerSession;
use ottla_metadata::Image;
use ottla_metadata::tolerance::{self, Layout};
use ottla_node::process::blocking;
use ottla_protocol::cluster_admin::AdminResponse;

/// From this size on, a pass over the partitions takes too long for a network thread.
const MANY_PARTITIONS: usize = 1_000;

pub(super) fn describe(context: &Context, sessions: &[BrokerSession]) -> AdminResponse {
    let image = context.image();
    let file = &context.broker.config.static_settings;
    let full = sessions.iter().flat_map(|session| session.full_directories.iter().copied()).collect();
    let assess = || {
        let layout = Layout::of(&image, file, |topic| context.may_describe_topic(topic));
        tolerance::assess(&layout.with_full_directories(&full))
    };
    AdminResponse::Tolerance(blocking::run_if(is_large(&image), assess))
}

pub(super) fn topic_rules(context: &Context) -> AdminResponse {
    let image = context.image();
    let file = &context.broker.config.static_settings;
    let visible = image.topic_ids().keys().filter(|topic| context.may_describe_topic(topic));
    let rules = visible.map(|topic| (topic.to_string(), tolerance::topic_rules(&image, topic, file)));
    AdminResponse::TopicRules { topics: blocking::run_if(is_large(&image), || rules.collect()) }
}

fn is_large(image: &Image) -> bool {
    image.partition_count() >= MANY_PARTITIONS
}
