//! Resolves the broker's group settings and the per-group overrides.

use ottla_groups_core::settings::ShareSettings;
use ottla_groups_core::{AssignorName, CoordinatorConfig, GroupSettings, MigrationPolicy, Overrides};
use ottla_metadata::{ConfigResource, ConfigResourceKind, Image};
use ottla_node::config::{BrokerConfig, Origin};
use ottla_queues_core::group_value;
use ottla_replication::replicas::topic_settings::is_cleanup_paused;
use ottla_types::broker_key;

const MINUTE_MS: i64 = 60_000;

/// Resolves the dynamic settings in `image` over the static ones.
pub fn of(config: &BrokerConfig, image: &Image) -> GroupSettings {
    let first = ConfigResource { kind: ConfigResourceKind::Group, name: String::new() };
    let groups =
        image.configs().range(first..).take_while(|(resource, _)| resource.kind == ConfigResourceKind::Group);
    let overrides =
        groups.map(|(resource, _)| (resource.name.clone(), overrides(config, image, &resource.name)));
    let overrides = overrides.filter(|(_, found)| *found != Overrides::default()).collect();
    GroupSettings { broker: coordinator_config(config, image), overrides }
}

/// A group's overrides, clamped to the brokers' bounds, which may have changed since they were validated.
fn overrides(config: &BrokerConfig, image: &Image, group_id: &str) -> Overrides {
    let own = image.config(&ConfigResource::group(group_id));
    let bounded = |key: &str| {
        own?.get(key).and_then(|_| group_value(image, &config.static_settings, group_id, key).parse().ok())
    };
    Overrides {
        consumer_session_timeout_ms: bounded("consumer.session.timeout.ms"),
        consumer_heartbeat_interval_ms: bounded("consumer.heartbeat.interval.ms"),
        consumer_assignment_interval_ms: bounded("consumer.assignment.interval.ms"),
        share_session_timeout_ms: bounded("share.session.timeout.ms"),
        share_heartbeat_interval_ms: bounded("share.heartbeat.interval.ms"),
        share_assignment_interval_ms: bounded("share.assignment.interval.ms"),
    }
}

/// The settings that do not depend on the group.
pub fn coordinator_config(config: &BrokerConfig, image: &Image) -> CoordinatorConfig {
    let settings = &config.settings;
    let default = CoordinatorConfig::default();
    let assignors: Vec<String> = settings.get(broker_key!("group.consumer.assignors"));
    let assignors: Vec<_> = assignors.iter().filter_map(|name| assignor(name)).collect();
    let migration_policy: String = settings.get(broker_key!("group.consumer.migration.policy"));
    let metadata_max_bytes: i64 = settings.get(broker_key!("offset.metadata.max.bytes"));
    let retention_minutes: i64 = settings.get(broker_key!("offsets.retention.minutes"));
    CoordinatorConfig {
        group_min_session_timeout_ms: settings.get(broker_key!("group.min.session.timeout.ms")),
        group_max_session_timeout_ms: settings.get(broker_key!("group.max.session.timeout.ms")),
        group_initial_rebalance_delay_ms: settings.get(broker_key!("group.initial.rebalance.delay.ms")),
        group_max_size: settings.get(broker_key!("group.max.size")),
        group_consumer_max_size: settings.get(broker_key!("group.consumer.max.size")),
        group_consumer_session_timeout_ms: settings.get(broker_key!("group.consumer.session.timeout.ms")),
        group_consumer_heartbeat_interval_ms: settings
            .get(broker_key!("group.consumer.heartbeat.interval.ms")),
        group_consumer_assignors: if assignors.is_empty() {
            default.group_consumer_assignors
        } else {
            assignors
        },
        group_consumer_migration_policy: MigrationPolicy::from_name(&migration_policy)
            .unwrap_or(default.group_consumer_migration_policy),
        offset_metadata_max_bytes: usize::try_from(metadata_max_bytes)
            .unwrap_or(default.offset_metadata_max_bytes),
        offsets_retention_ms: retention_minutes.saturating_mul(MINUTE_MS),
        expires_stale_offsets: *settings.origin("offsets.retention.minutes") != Origin::Default,
        offsets_retention_check_interval_ms: settings.get(broker_key!("offsets.retention.check.interval.ms")),
        is_cleanup_paused: is_cleanup_paused(image, config),
        group_share_max_size: settings.get(broker_key!("group.share.max.size")),
        group_share: ShareSettings {
            session_timeout_ms: settings.get(broker_key!("group.share.session.timeout.ms")),
            heartbeat_interval_ms: settings.get(broker_key!("group.share.heartbeat.interval.ms")),
            assignment_interval_ms: image.broker_config(
                broker_key!("group.share.assignment.interval.ms"),
                config.node_id,
                &config.static_settings,
            ),
        },
        group_consumer_assignment_interval_ms: image.broker_config(
            broker_key!("group.consumer.assignment.interval.ms"),
            config.node_id,
            &config.static_settings,
        ),
        ..default
    }
}

/// Accepts an assignor's short name or Kafka's class name.
fn assignor(name: &str) -> Option<AssignorName> {
    let short = name.rsplit('.').next().unwrap_or(name);
    AssignorName::from_name(short.trim_end_matches("Assignor").to_ascii_lowercase().as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_node::config::Sources;

    #[test]
    fn the_setting_tables_agree_with_the_coordinators_defaults() {
        let config = BrokerConfig::load(&Sources::default()).unwrap();
        assert_eq!(of(&config, &Image::default()).broker, CoordinatorConfig::default());
        assert_eq!(overrides(&config, &Image::default(), "g"), Overrides::default());
    }
}
