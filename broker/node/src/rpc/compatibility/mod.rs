//! Pins the messages between brokers, on which rolling upgrades and rollbacks depend.
//!
//! Each file in `fixtures` holds JSON bodies as one build writes them: a line has the name of a [`Sample`] and
//! its body. A build's file omits the bodies that an earlier one writes identically. Stored lines never change. A
//! new message gets a sample and a line in a new file, and a new field needs `#[serde(default)]`.

mod balance;
mod envelopes;
mod mirrors;
mod move_plans;
mod recovery;
mod replies;
mod requests;
mod tier;

use super::stored_messages::{UPPER, extends, stored_bodies};
use super::versions::*;
use super::wire::{self, from_json, to_json};
use bytes::Bytes;
use ottla_protocol::ApiKey;
use ottla_types::{ApiError, BrokerEpoch, BrokerId, DirectoryId, ErrorCode, TopicId, TopicIdPartition, Uuid};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};

const BROKER: BrokerId = BrokerId(1);
const OTHER_BROKER: BrokerId = BrokerId(2);
const EPOCH: BrokerEpoch = BrokerEpoch(30);
const TOPIC_ID: TopicId = TopicId(Uuid::from_u128(0x70));
const DIRECTORY: DirectoryId = DirectoryId(Uuid::from_u128(0xd1));
const OTHER_DIRECTORY: DirectoryId = DirectoryId(Uuid::from_u128(0xd2));
const PARTITION: TopicIdPartition = TopicIdPartition { topic_id: TOPIC_ID, partition: 4 };

fn error() -> ApiError {
    ApiError { code: ErrorCode::InvalidRequest, message: Some("why".into()) }
}

/// Decodes a body, and returns whether it has the expected value.
type Decoder = Box<dyn Fn(&str) -> serde_json::Result<bool>>;

/// A message with known values.
struct Sample {
    name: &'static str,
    /// The body as this build writes it.
    body: String,
    decode: Decoder,
}

fn sample<T: Serialize + DeserializeOwned + PartialEq + 'static>(name: &'static str, value: T) -> Sample {
    let body = String::from_utf8(to_json(&value).into()).unwrap();
    Sample { name, body, decode: Box::new(move |body| Ok(from_json::<T>(body.as_bytes())? == value)) }
}

/// Pairs each sample with its stored body.
fn pinned() -> Vec<(Sample, String)> {
    let mut stored = stored_bodies();
    stored.retain(|name, _| !name.starts_with(UPPER));
    let (mut pairs, mut missing) = (Vec::new(), String::new());
    for sample in [
        envelopes::samples(),
        requests::samples(),
        replies::samples(),
        recovery::samples(),
        move_plans::samples(),
        mirrors::samples(),
        balance::samples(),
        tier::samples(),
    ]
    .into_iter()
    .flatten()
    {
        match stored.remove(sample.name) {
            Some(body) => pairs.push((sample, body)),
            None => missing += &format!("{} {}\n", sample.name, sample.body),
        }
    }
    assert!(missing.is_empty(), "the fixtures lack these lines:\n{missing}");
    assert!(stored.is_empty(), "these fixtures have no sample: {:?}", stored.keys());
    pairs
}

/// Replaces each string of `body` in turn with an unknown name. Where the string is a variant, serde's error
/// lists all variants of that enum. Yields each such list with the variant that `body` has.
fn variants<'a>(sample: &'a Sample, body: &'a str) -> impl Iterator<Item = (Vec<String>, String)> + 'a {
    let parts: Vec<_> = body.split('"').collect();
    (1..parts.len()).step_by(2).filter_map(move |index| {
        let mut changed = parts.clone();
        changed[index] = "?";
        let message = (sample.decode)(&changed.join("\"")).err()?.to_string();
        let listed = message.strip_prefix("unknown variant `?`")?.split('`').skip(1).step_by(2);
        Some((listed.map(str::to_owned).collect(), parts[index].to_owned()))
    })
}

#[test]
fn the_bodies_of_released_builds_decode_to_the_same_values() {
    for (sample, stored) in pinned() {
        let decoded = (sample.decode)(&stored);
        assert!(matches!(decoded, Ok(true)), "{} is misread ({decoded:?}): {stored}", sample.name);
    }
}

#[test]
fn released_builds_find_every_field_that_they_know() {
    for (Sample { name, body, .. }, stored) in pinned() {
        let [current, released] = [&body, &stored].map(|text| serde_json::from_str(text).unwrap());
        assert!(extends(&current, &released), "{name} was\n{stored}\nand is now\n{body}");
    }
}

#[test]
fn every_variant_of_every_enum_has_a_fixture() {
    let mut enums: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (sample, stored) in pinned() {
        for (all, used) in variants(&sample, &stored) {
            enums.entry(all).or_default().insert(used);
        }
    }
    assert!(
        enums.keys().flatten().any(|name| name == "DescribeSessions"),
        "serde's error message has changed"
    );
    for (all, used) in enums {
        let missing: Vec<_> = all.iter().filter(|name| !used.contains(*name)).collect();
        assert!(missing.is_empty(), "add a sample and a fixture for {missing:?} of {all:?}");
    }
}

#[test]
fn the_binary_bodies_are_those_of_released_builds() {
    let stored = Bytes::from_static(b"\x07clusterraft");
    assert_eq!(wire::encode_quorum_message("cluster", b"raft"), stored);
    assert_eq!(wire::decode_quorum_message(stored, "cluster").unwrap(), b"raft"[..]);
    assert_eq!(wire::encode_wake_fetch(BrokerId(258)), [0, 0, 1, 2][..]);
    assert_eq!(wire::decode_wake_fetch(&[0, 0, 1, 2]), Some(BrokerId(258)));
}

#[test]
fn the_inter_broker_apis_keep_their_keys_and_headers() {
    use ApiKey::{
        PeerConsole, PeerForward, PeerHandshake, PeerMirror, PeerPoll, PeerProgress, PeerQuorum, PeerShare,
        PeerWakeFetch,
    };
    let keys: Vec<_> =
        (0..=i16::MAX).filter_map(ApiKey::from_code).filter(|key| key.is_inter_broker()).collect();
    assert_eq!(
        keys,
        [
            PeerHandshake,
            PeerQuorum,
            PeerForward,
            PeerWakeFetch,
            PeerProgress,
            PeerPoll,
            PeerShare,
            PeerMirror,
            PeerConsole
        ]
    );
    for (key, code) in keys.into_iter().zip((10_000..10_005).chain(10_006..10_010)) {
        assert_eq!((key.code(), key.api().min), (code, 0));
        assert_eq!((key.request_header_version(0), key.response_header_version(0)), (1, 0));
    }
}

/// The client tests compare the bytes of each version with Kafka's schemas.
#[test]
fn kafka_requests_are_sent_and_served_at_the_versions_of_released_builds() {
    for (key, sent, released) in [
        (ApiKey::Fetch, FETCH_VERSION, 17),
        (ApiKey::ListOffsets, LIST_OFFSETS_VERSION, 7),
        (ApiKey::AddPartitionsToTxn, ADD_PARTITIONS_TO_TXN_VERSION, 5),
        (ApiKey::WriteTxnMarkers, WRITE_TXN_MARKERS_VERSION, 2),
    ] {
        assert_eq!(sent, released, "{key:?}");
        assert!(ottla_protocol::api::supported(key, released), "{key:?}");
    }
}
