//! For tests: the messages between brokers as released builds wrote them.
//!
//! The crates above this one check their own messages with [`assert_round_trip`]. Those names begin with `UPPER`.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::wire::{from_json, to_json};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeMap;

pub(super) const UPPER: &str = "upper.";

/// The bodies of all fixtures by name.
pub(super) fn stored_bodies() -> BTreeMap<String, String> {
    let mut stored = BTreeMap::new();
    for file in
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/rpc/compatibility/fixtures")).unwrap()
    {
        for line in std::fs::read_to_string(file.unwrap().path()).unwrap().lines() {
            let (name, body) = line.split_once(' ').unwrap();
            assert_eq!(stored.insert(name.to_owned(), body.to_owned()), None, "{name} is stored twice");
        }
    }
    stored
}

/// Requires that this build reads a stored body, and writes every field of it back.
pub fn assert_round_trip<T: Serialize + DeserializeOwned>(name: &str) {
    let stored = &stored_bodies()[&format!("{UPPER}{name}")];
    let decoded: T = from_json(stored.as_bytes()).unwrap();
    let current: Value = from_json(&to_json(&decoded)).unwrap();
    let released: Value = from_json(stored.as_bytes()).unwrap();
    assert!(extends(&current, &released), "{name} was\n{stored}\nand is now\n{current}");
}

/// True if `current` differs from `stored` at most by additional fields, which every build ignores.
pub(super) fn extends(current: &Value, stored: &Value) -> bool {
    match (current, stored) {
        (Value::Object(current), Value::Object(stored)) => {
            stored.iter().all(|(key, old)| current.get(key).is_some_and(|new| extends(new, old)))
        }
        (Value::Array(current), Value::Array(stored)) => {
            current.len() == stored.len() && current.iter().zip(stored).all(|(new, old)| extends(new, old))
        }
        _ => current == stored,
    }
}
