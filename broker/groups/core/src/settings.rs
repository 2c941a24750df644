//! The group coordinator's settings and their per-group overrides.

use std::collections::BTreeMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum AssignorName {
    /// Spreads partitions evenly with as few moves as possible.
    Uniform,
    /// Assigns contiguous ranges, which co-partitions topics of equal size.
    Range,
}

impl AssignorName {
    /// The name on the wire.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|assignor| assignor.name() == name)
    }
}

/// The directions in which a non-empty group may change its protocol (`group.consumer.migration.policy`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MigrationPolicy {
    Bidirectional,
    /// Only from the classic to the consumer protocol.
    Upgrade,
    /// Only from the consumer to the classic protocol.
    Downgrade,
    Disabled,
}

impl MigrationPolicy {
    /// Parses a policy name, ignoring case.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "bidirectional" => Some(Self::Bidirectional),
            "upgrade" => Some(Self::Upgrade),
            "downgrade" => Some(Self::Downgrade),
            "disabled" => Some(Self::Disabled),
            _ => None,
        }
    }

    #[must_use]
    pub const fn upgrades(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Upgrade)
    }

    #[must_use]
    pub const fn downgrades(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Downgrade)
    }
}

/// The settings of a share group's membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareSettings {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub assignment_interval_ms: i32,
}

/// The broker-wide settings. Field names are Kafka's keys with underscores instead of dots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CoordinatorConfig {
    pub group_min_session_timeout_ms: i32,
    pub group_max_session_timeout_ms: i32,
    /// The time that an empty group waits for more members before its first rebalance.
    pub group_initial_rebalance_delay_ms: i32,
    /// The member limit of a classic group.
    pub group_max_size: usize,
    /// The member limit of a consumer group.
    pub group_consumer_max_size: usize,
    pub group_consumer_session_timeout_ms: i32,
    pub group_consumer_heartbeat_interval_ms: i32,
    /// The first assignor is the default.
    pub group_consumer_assignors: Vec<AssignorName>,
    pub group_consumer_migration_policy: MigrationPolicy,
    /// The minimum time between two target assignments of a group (KIP-1263).
    pub group_consumer_assignment_interval_ms: i32,
    pub group_consumer_regex_refresh_interval_ms: i32,
    pub group_share_max_size: usize,
    pub group_share: ShareSettings,
    /// Counted in UTF-16 code units, as in Kafka.
    pub offset_metadata_max_bytes: usize,
    /// The value of `offsets.retention.minutes` in milliseconds, after which an unused offset is stale.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.minutes` is set, so stale offsets expire as in Kafka. Otherwise they are kept.
    pub expires_stale_offsets: bool,
    pub offsets_retention_check_interval_ms: u64,
    /// The value of `ottla.cleanup.paused`.
    pub is_cleanup_paused: bool,
}

impl CoordinatorConfig {
    /// The retention of the state of unknown partitions; `None` while nothing expires.
    #[must_use]
    pub fn retention_ms(&self) -> Option<i64> {
        (!self.is_cleanup_paused).then_some(self.offsets_retention_ms)
    }
}

impl Default for CoordinatorConfig {
    /// Returns the defaults of Kafka 4.3, except that offsets do not expire.
    fn default() -> Self {
        Self {
            group_min_session_timeout_ms: 6_000,
            group_max_session_timeout_ms: 1_800_000,
            group_initial_rebalance_delay_ms: 3_000,
            group_max_size: i32::MAX as usize,
            group_consumer_max_size: i32::MAX as usize,
            group_consumer_session_timeout_ms: 45_000,
            group_consumer_heartbeat_interval_ms: 5_000,
            group_consumer_assignors: vec![AssignorName::Uniform, AssignorName::Range],
            group_consumer_migration_policy: MigrationPolicy::Bidirectional,
            group_consumer_assignment_interval_ms: 1_000,
            group_consumer_regex_refresh_interval_ms: 600_000,
            group_share_max_size: 200,
            group_share: ShareSettings {
                session_timeout_ms: 45_000,
                heartbeat_interval_ms: 5_000,
                assignment_interval_ms: 1_000,
            },
            offset_metadata_max_bytes: 4_096,
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1_000,
            expires_stale_offsets: false,
            offsets_retention_check_interval_ms: 600_000,
            is_cleanup_paused: false,
        }
    }
}

/// The settings of one `group` config resource, already validated against the broker's bounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Overrides {
    pub consumer_session_timeout_ms: Option<i32>,
    pub consumer_heartbeat_interval_ms: Option<i32>,
    pub consumer_assignment_interval_ms: Option<i32>,
    pub share_session_timeout_ms: Option<i32>,
    pub share_heartbeat_interval_ms: Option<i32>,
    pub share_assignment_interval_ms: Option<i32>,
}

/// The broker-wide settings, and overrides keyed by group id.
#[derive(Debug, Clone, Default)]
pub struct GroupSettings {
    pub broker: CoordinatorConfig,
    pub overrides: BTreeMap<String, Overrides>,
}

impl GroupSettings {
    fn overrides(&self, group_id: &str) -> Overrides {
        self.overrides.get(group_id).copied().unwrap_or_default()
    }

    #[must_use]
    pub fn share(&self, group_id: &str) -> ShareSettings {
        let (own, default) = (self.overrides(group_id), self.broker.group_share);
        ShareSettings {
            session_timeout_ms: own.share_session_timeout_ms.unwrap_or(default.session_timeout_ms),
            heartbeat_interval_ms: own.share_heartbeat_interval_ms.unwrap_or(default.heartbeat_interval_ms),
            assignment_interval_ms: own
                .share_assignment_interval_ms
                .unwrap_or(default.assignment_interval_ms),
        }
    }

    #[must_use]
    pub fn consumer_session_timeout_ms(&self, group_id: &str) -> i32 {
        let own = self.overrides(group_id).consumer_session_timeout_ms;
        own.unwrap_or(self.broker.group_consumer_session_timeout_ms)
    }

    #[must_use]
    pub fn consumer_heartbeat_interval_ms(&self, group_id: &str) -> i32 {
        let own = self.overrides(group_id).consumer_heartbeat_interval_ms;
        own.unwrap_or(self.broker.group_consumer_heartbeat_interval_ms)
    }

    #[must_use]
    pub fn consumer_assignment_interval_ms(&self, group_id: &str) -> i32 {
        let own = self.overrides(group_id).consumer_assignment_interval_ms;
        own.unwrap_or(self.broker.group_consumer_assignment_interval_ms)
    }
}
