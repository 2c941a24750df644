//! Definitions of all settings: those of Apache Kafka 4.3.1 in the scopes [`broker`], [`topic`] and
//! [`group`], and Ottla's additions in [`ottla`].
//!
//! Values are stored as text, as in properties files and on the wire. [`Setting::validate`] checks a value
//! when it is set, and code reads it through a typed [`Key`]. A topic setting falls back to its broker-level
//! [`topic::synonyms`] and then to its default. Unsupported Kafka settings are defined too, so that they can
//! be distinguished from misspelt keys.

pub mod broker;
pub mod group;
mod key;
pub mod ottla;
mod tables;
pub mod topic;
mod unkept;
mod validate;

pub use key::{BrokerKey, Key, TopicKey, Value};
pub use unkept::unkept_promise;

/// The broker setting with which a recovery suspends retention and compaction.
pub const CLEANUP_PAUSED: &str = "ottla.cleanup.paused";

/// The topic setting that restricts the topic's replicas to some racks.
pub const PLACEMENT_RACKS: &str = "ottla.placement.racks";

/// The broker setting that enables the controller's repair of displaced replicas.
pub const PLACEMENT_REPAIR: &str = "ottla.placement.repair.enable";

/// The definition of a setting (Kafka's `ConfigDef.ConfigKey`).
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Setting {
    pub key: &'static str,
    pub kind: Kind,
    /// `None` corresponds to Kafka's null default.
    pub default: Option<&'static str>,
    pub valid: Valid,
    pub importance: Importance,
    pub update: UpdateMode,
    pub effect: Effect,
    /// The description shown by DescribeConfigs and `ottla config keys`.
    pub doc: &'static str,
}

/// The type of a value (`org.apache.kafka.common.config.ConfigDef.Type`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    Boolean,
    String,
    Int,
    Short,
    Long,
    Double,
    List,
    Class,
    Password,
}

impl Kind {
    /// The type in a DescribeConfigs response (`DescribeConfigsResponse.ConfigType`).
    #[must_use]
    pub const fn code(self) -> i8 {
        match self {
            Kind::Boolean => 1,
            Kind::String => 2,
            Kind::Int => 3,
            Kind::Short => 4,
            Kind::Long => 5,
            Kind::Double => 6,
            Kind::List => 7,
            Kind::Class => 8,
            Kind::Password => 9,
        }
    }
}

/// A constraint on a value in addition to its type.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Valid {
    Any,
    /// An integer within these inclusive bounds.
    Between(i64, i64),
    /// A number from 0 to 1.
    Fraction,
    /// One of these strings. For a list, the constraint applies to each element.
    OneOf(&'static [&'static str]),
    OneOfAnyCase(&'static [&'static str]),
    NonEmpty,
    /// An integer from 1 to 9, or -1 for the codec's default.
    GzipLevel,
    /// A list of `partition:broker` pairs, or `*` alone.
    ThrottledReplicas,
}

/// The importance that Kafka's documentation assigns to a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Importance {
    High,
    Medium,
    Low,
}

/// The dynamic update mode of a broker setting (KIP-226).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum UpdateMode {
    /// A change requires a restart.
    ReadOnly,
    /// Can be changed at runtime for an individual broker.
    PerBroker,
    /// Can be changed at runtime, for an individual broker or as a cluster-wide default.
    ClusterWide,
}

/// The extent to which Ottla supports a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Effect {
    /// The setting works as it does in Kafka.
    Applied,
    /// The setting is accepted, but its feature is not implemented yet.
    NotImplemented,
    /// The setting is accepted, but does not apply to Ottla's design.
    Ignored,
}

impl Effect {
    /// The stable name used in JSON output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Applied => "applied",
            Self::NotImplemented => "later",
            Self::Ignored => "ignored",
        }
    }
}

/// The reason why a key or a value was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSetting {
    #[error("unknown setting {key:?}")]
    UnknownKey { key: String },
    /// The value has the wrong type or is out of bounds.
    #[error("invalid value {value:?} for {key}: it {reason}")]
    InvalidValue {
        key: &'static str,
        value: String,
        /// A predicate such as "must be at least 1".
        reason: String,
    },
}

impl InvalidSetting {
    #[must_use]
    pub const fn code(&self) -> crate::ErrorCode {
        crate::ErrorCode::InvalidConfig
    }
}

impl Setting {
    /// True if the value must be redacted in logs and responses.
    #[must_use]
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }

    /// Checks the type and bounds of `value`. The error redacts sensitive values.
    pub fn validate(&self, value: &str) -> Result<(), InvalidSetting> {
        validate::violation(self, value).map_or(Ok(()), |reason| {
            let value = if self.is_sensitive() { "[hidden]".to_owned() } else { value.to_owned() };
            Err(InvalidSetting::InvalidValue { key: self.key, value, reason })
        })
    }

    /// Describes why `value` is invalid, as a predicate such as "must be at least 1".
    #[must_use]
    pub fn violation(&self, value: &str) -> Option<String> {
        validate::violation(self, value)
    }
}
