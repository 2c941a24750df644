//! A broker's answers to the health check. A problem that the client may not see is counted, not named.

use super::availability;
use crate::api::Context;
use ottla_metadata::diagnostics::Examples;
use ottla_node::process::blocking;
use ottla_protocol::cluster_admin::{BrokerReport, MetadataState, RequestLimit};
use ottla_replication::replicas::topic_settings::is_cleanup_paused;
use ottla_types::acl::{Operation, Resource};
use ottla_types::topic_key;
use std::fmt::Display;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The most groups whose failing dead letters one report names.
const MAX_FAILING_QUEUES: usize = 20;
/// A request that was too large is reported for this long, so that its producer has time to give up.
const OVERSIZED_MEMORY: Duration = Duration::from_secs(300);

/// A hung disk also keeps a broker from applying the controller's confirmation, and is then the better reason.
pub(super) async fn check_metadata(context: &Context) -> MetadataState {
    let broker = &context.broker;
    let mut state = broker.quorum_monitor.check().await;
    if let MetadataState::NoQuorum(reason) | MetadataState::Unconfirmed(reason) = &mut state
        && let Some((listener, cause)) = broker.authenticator.tls_problems().first()
    {
        *reason = format!("{reason}; on listener {listener}, {cause}");
    }
    let hung = broker.replicas.dirs.all().iter().find(|dir| dir.is_hung());
    match (state, hung) {
        (MetadataState::Unconfirmed(_), Some(dir)) => {
            let (path, id) = (dir.path.display(), broker.id());
            MetadataState::Unconfirmed(format!("log directory {path} of broker {id} hangs"))
        }
        (state, _) => state,
    }
}

pub(super) async fn describe_broker(context: &Context) -> BrokerReport {
    let broker = &context.broker;
    if broker.registration.is_hung.load(Ordering::Acquire) {
        let hangs = broker.diagnostics.report_of_hangs();
        if !hangs.offline_directories.is_empty() {
            return hangs;
        }
    }
    let mut report = broker.diagnostics.report(&broker.dirs);
    broker.group_metrics.add_to(&mut report).await;
    report.dead_letter_failures = broker.queues.dead_letter_failures();
    report.blocked_queues =
        broker.queues.blocked().into_iter().map(|(group, cause)| (group.to_string(), cause)).collect();
    report.paused_queues = broker.queues.paused();
    hide_groups(&mut report, |group| context.may(Operation::Describe, Resource::group(group)));
    add_backlogs(&mut report, context);
    for group in &mut report.groups {
        group.missed_ranges.retain(|(topic, ..)| context.may_describe_topic(topic));
    }
    let late = &mut report.late_transactions;
    report.hidden.late_transactions =
        remove_unless(late, |late| context.may_describe_topic(&late.topic)).len();
    availability::add(&mut report, broker, |topic| context.may_describe_topic(topic));
    let sees_coordinators = context.may(Operation::Describe, Resource::transactional_id("*"))
        && context.may_describe_topic(ottla_types::TRANSACTIONS_TOPIC);
    availability::add_unstable_partitions(&mut report, broker, |topic| {
        sees_coordinators && context.may(Operation::Read, Resource::topic(topic))
    });
    let rival = broker.quorum_monitor.peers.rival.lasting(tokio::time::Instant::now());
    report.rival_controller = rival.map(|(controller, cluster_id)| (controller.0, cluster_id));
    report.is_cleanup_paused = is_cleanup_paused(&context.image(), &broker.config);
    report.tier = broker.tier.as_ref().map(|tier| tier.report(|topic| context.may_describe_topic(topic)));
    report.near_limits = broker.limits.near();
    report.request_limit = request_limit(context);
    report.tls_problems = broker.authenticator.tls_problems();
    report.listeners_without_signing_keys = broker.authenticator.listeners_without_signing_keys();
    report.listeners_with_stale_signing_keys = broker.authenticator.listeners_with_stale_signing_keys();
    let ineffective: Examples =
        context.image().acls().ineffective().iter().map(ToString::to_string).collect();
    report.ineffective_acls = ineffective.to_string();
    let name_if_visible = |topic: &str, name: &dyn Display| {
        if context.may_describe_topic(topic) { name.to_string() } else { "a hidden partition".to_owned() }
    };
    let strays = blocking::run_if(true, || broker.dirs.stray_logs());
    match strays {
        Ok(strays) => {
            let paths =
                strays.iter().map(|(partition, path)| name_if_visible(&partition.topic, &path.display()));
            report.stray_logs = paths.collect::<Examples>().to_string();
        }
        Err(error) => report.listing_error = Some(error.to_string()),
    }
    let mut uncleanable = broker.replicas.partitions();
    uncleanable.retain(|replica| replica.is_uncleanable.load(Ordering::Relaxed));
    let names = uncleanable.iter().map(|replica| name_if_visible(&replica.topic, replica));
    report.uncleanable_logs = names.collect::<Examples>().to_string();
    let losses = broker.replicas.possible_losses();
    let names = losses.iter().map(|(replica, _)| name_if_visible(&replica.topic, replica));
    report.possible_losses = names.collect::<Examples>().to_string();
    let ages_ms = losses.iter().map(|(_, at_ms)| broker.clock.now_ms().saturating_sub(*at_ms));
    report.possible_loss_age_ms = ages_ms.min().unwrap_or(0);
    report
}

fn request_limit(context: &Context) -> Option<RequestLimit> {
    let (broker, image) = (&context.broker, context.image());
    let mut topics = Examples::default();
    for topic in image.topics().values() {
        let key = topic_key!("max.message.bytes");
        let batch_bytes = image.topic_config(&topic.name, key, broker.id(), &broker.config.static_settings);
        if broker.config.unreceivable(batch_bytes).is_some() {
            let is_visible = context.may_describe_topic(&topic.name);
            topics.add(|| if is_visible { topic.name.to_string() } else { "a hidden topic".to_owned() });
        }
    }
    let limit = RequestLimit {
        max_bytes: broker.config.memory.frame_bytes(),
        topics: topics.to_string(),
        refused_bytes: broker.connections.oversized_bytes(OVERSIZED_MEMORY),
    };
    (!limit.topics.is_empty() || limit.refused_bytes.is_some()).then_some(limit)
}

fn hide_groups(report: &mut BrokerReport, is_visible: impl Fn(&str) -> bool) {
    let hidden = &mut report.hidden;
    for group in remove_unless(&mut report.groups, |group| is_visible(&group.group)) {
        let longest = if group.members > 0 { &mut hidden.running_lag_ms } else { &mut hidden.stopped_lag_ms };
        *longest = group.lag_ms.max(*longest);
        hidden.uncommitted_age_ms = hidden.uncommitted_age_ms.max(group.uncommitted_age_ms);
        hidden.groups_with_missed_records += usize::from(group.missed_records > 0);
    }
    hidden.groups_with_unknown_lag =
        remove_unless(&mut report.groups_with_unknown_lag, |group| is_visible(group)).len();
    hidden.awaited_members =
        remove_unless(&mut report.awaited_members, |member| is_visible(&member.group)).len();
    hidden.dead_letter_failures =
        remove_unless(&mut report.dead_letter_failures, |(group, _)| is_visible(group)).len();
    report.dead_letter_failures.truncate(MAX_FAILING_QUEUES);
    hidden.blocked_queues = remove_unless(&mut report.blocked_queues, |(group, _)| is_visible(group)).len();
    report.blocked_queues.truncate(MAX_FAILING_QUEUES);
    report.paused_queues.retain(|(group, _)| is_visible(group));
    report.paused_queues.truncate(MAX_FAILING_QUEUES);
}

fn add_backlogs(report: &mut BrokerReport, context: &Context) {
    report.large_backlogs = context.broker.queues.large_backlogs();
    let hidden = remove_unless(&mut report.large_backlogs, |backlog| {
        context.may(Operation::Describe, Resource::group(&backlog.queue))
            && context.may_describe_topic(&backlog.topic)
    });
    report.hidden.refusing_backlogs = hidden.iter().filter(|backlog| backlog.refuses_records).count();
    report.large_backlogs.truncate(MAX_FAILING_QUEUES);
}

/// Returns the items that were removed.
fn remove_unless<T>(items: &mut Vec<T>, is_kept: impl Fn(&T) -> bool) -> Vec<T> {
    items.extract_if(.., |item| !is_kept(item)).collect()
}
