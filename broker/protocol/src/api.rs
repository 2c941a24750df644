//! The table of API keys with their versions, header formats and support status.
//!
//! The version ranges are those that Apache Kafka 4.3.1 advertises, because clients infer features from both
//! ends of a range. ApiVersions also has version 5, of Kafka 4.4.
//!
//! An API is `Served`, and so advertised, if the server's table has a row for it.
//! Produce is advertised from version 0 although versions 0-2 are rejected:
//! librdkafka infers the usable message format and codecs from that range.

/// The support status of an API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Stage {
    /// Implemented and advertised in ApiVersions.
    Served,
    /// Not implemented yet: not advertised, and rejected with `UNSUPPORTED_VERSION`.
    Planned,
    /// Used only between brokers: Kafka's KRaft APIs, and the Ottla APIs that replace them.
    Internal,
    /// Served to Ottla's CLI and operator but not advertised. See [`crate::cluster_admin`].
    Extension,
}

/// A row of [`TABLE`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Api {
    pub key: ApiKey,
    /// Kafka's name, as in logs and metrics: `OffsetForLeaderEpoch`.
    pub name: &'static str,
    /// Oldest version of the advertised range.
    pub min: i16,
    /// Newest version of the advertised range, inclusive.
    pub max: i16,
    /// First version with compact lengths and tagged fields (KIP-482), in body and headers.
    pub flexible_from: i16,
    pub stage: Stage,
}

const NEVER: i16 = i16::MAX;

/// The lowest key of Ottla's private APIs.
const FIRST_PRIVATE_KEY: i16 = 10_000;
/// The position of the private APIs in `INDEX`.
const FIRST_PRIVATE_SLOT: usize = 112;

/// The position of `key` in `INDEX`; out of bounds for a key outside both ranges.
const fn slot(key: i16) -> usize {
    match key {
        0..112 => key as usize,
        FIRST_PRIVATE_KEY..10_010 => FIRST_PRIVATE_SLOT + (key - FIRST_PRIVATE_KEY) as usize,
        _ => usize::MAX,
    }
}

macro_rules! apis {
    ($($name:ident = $key:literal, $min:literal ..= $max:literal, flexible $flexible:expr, $stage:ident;)*) => {
        /// Every API of Kafka 4.3.1, followed by Ottla's private APIs.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(i16)]
        pub enum ApiKey {
            $($name = $key,)*
        }

        /// Every API, by ascending key.
        pub const TABLE: &[Api] = &[
            $(Api {
                key: ApiKey::$name,
                name: stringify!($name),
                min: $min,
                max: $max,
                flexible_from: $flexible,
                stage: Stage::$stage,
            },)*
        ];

        const INDEX: [u8; 128] = {
            let mut index = [u8::MAX; 128];
            let mut row = 0;
            $(
                index[slot($key)] = row;
                row += 1;
            )*
            let _ = row;
            index
        };
    };
}

macro_rules! with_private_apis {
    ($($rows:tt)*) => {
        apis! {
            $($rows)*
            PeerHandshake = 10_000, 0..=0, flexible NEVER, Internal;
            PeerQuorum = 10_001, 0..=0, flexible NEVER, Internal;
            PeerForward = 10_002, 0..=0, flexible NEVER, Internal;
            PeerWakeFetch = 10_003, 0..=0, flexible NEVER, Internal;
            PeerProgress = 10_004, 0..=0, flexible NEVER, Internal;
            ClusterAdmin = 10_005, 0..=0, flexible NEVER, Extension;
            PeerPoll = 10_006, 0..=0, flexible NEVER, Internal;
            PeerShare = 10_007, 0..=0, flexible NEVER, Internal;
            PeerMirror = 10_008, 0..=0, flexible NEVER, Internal;
            PeerConsole = 10_009, 0..=0, flexible NEVER, Internal;
        }
    };
}

include!("generated/apis.rs");

impl ApiKey {
    /// Whether this is one of the APIs that Ottla brokers use only among themselves.
    #[must_use]
    pub fn is_inter_broker(self) -> bool {
        (Self::PeerHandshake.code()..=Self::PeerProgress.code()).contains(&self.code())
            || matches!(self, Self::PeerPoll | Self::PeerShare | Self::PeerMirror | Self::PeerConsole)
    }

    /// Returns `None` for an unassigned key.
    #[must_use]
    pub fn from_code(code: i16) -> Option<Self> {
        let row = *INDEX.get(slot(code))?;
        TABLE.get(usize::from(row)).map(|api| api.key)
    }

    /// The key on the wire.
    #[must_use]
    pub const fn code(self) -> i16 {
        self as i16
    }

    /// The row of [`TABLE`] for this key.
    #[must_use]
    pub fn api(self) -> &'static Api {
        &TABLE[usize::from(INDEX[slot(self.code())])]
    }

    /// Kafka's name for the API, such as `ListOffsets`.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.api().name
    }

    /// True if `version` of this API has compact lengths and tagged fields.
    #[must_use]
    pub fn is_flexible(self, version: i16) -> bool {
        version >= self.api().flexible_from
    }

    #[must_use]
    pub fn request_header_version(self, version: i16) -> i16 {
        if self.is_flexible(version) { 2 } else { 1 }
    }

    /// ApiVersions always uses response header version 0, so that a client that sent an unsupported version
    /// can still parse the response (KIP-511).
    #[must_use]
    pub fn response_header_version(self, version: i16) -> i16 {
        if self != ApiKey::ApiVersions && self.is_flexible(version) { 1 } else { 0 }
    }
}

impl std::fmt::Display for ApiKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// The newest version of the codecs in `kafka-protocol`, where it lacks `version` of `key`.
#[must_use]
pub fn generated_version(key: ApiKey, version: i16) -> i16 {
    match key {
        ApiKey::ListOffsets => version.min(10),
        ApiKey::DescribeLogDirs | ApiKey::ApiVersions => version.min(4),
        ApiKey::AddRaftVoter => version.min(0),
        ApiKey::WriteTxnMarkers => version.min(1),
        _ => version,
    }
}

/// The APIs that ApiVersions advertises, ordered by key.
pub fn served() -> impl Iterator<Item = &'static Api> {
    TABLE.iter().filter(|api| api.stage == Stage::Served)
}

/// True if this version of the API is advertised.
#[must_use]
pub fn supported(key: ApiKey, version: i16) -> bool {
    let api = key.api();
    api.stage == Stage::Served && api.min <= version && version <= api.max
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_ascend_and_round_trip_by_key() {
        assert!(TABLE.windows(2).all(|pair| pair[0].key < pair[1].key));
        for api in TABLE {
            assert_eq!(ApiKey::from_code(api.key.code()), Some(api.key));
            assert_eq!(api.key.api(), api);
            assert!(api.min <= api.max);
        }
    }

    #[test]
    fn keys_kafka_removed_or_never_had_are_unknown() {
        for code in [-1, 4, 5, 6, 7, 93, 127, 128, 9_999, 10_010, i16::MIN, i16::MAX] {
            assert_eq!(ApiKey::from_code(code), None, "{code}");
        }
    }

    #[test]
    fn an_api_versions_response_never_has_tagged_fields_in_its_header() {
        assert_eq!(ApiKey::ApiVersions.response_header_version(4), 0);
        assert_eq!(ApiKey::ApiVersions.request_header_version(4), 2);
        assert_eq!(ApiKey::Metadata.response_header_version(9), 1);
    }

    #[test]
    fn planned_apis_are_not_supported() {
        let planned = TABLE.iter().find(|api| api.stage != Stage::Served);
        assert!(planned.is_none_or(|api| !supported(api.key, api.max)));
        assert!(supported(ApiKey::ApiVersions, 5));
        assert!(!supported(ApiKey::ApiVersions, 6));
    }
}
