//! The variables that tell the command of `--exec` about its record.

use super::render::headers_json;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_client::AcquiredRecord;
use std::collections::BTreeMap;

pub(super) const PREFIX: &str = "RECORD_";
/// The system limits the size of an environment, so a key or headers above this size are left out.
const MAX_BYTES: usize = 32 << 10;

/// The names lack the [`PREFIX`].
pub(super) fn variables(acquired: &AcquiredRecord, key: Option<&[u8]>) -> BTreeMap<String, String> {
    let AcquiredRecord { topic, partition, record, delivery_count, .. } = acquired;
    let mut all = BTreeMap::new();
    let mut set = |name: &str, value: String| all.insert(name.to_owned(), value);
    let mut omitted = Vec::new();
    set("TOPIC", topic.clone());
    set("PARTITION", partition.to_string());
    set("OFFSET", record.offset.to_string());
    set("TIMESTAMP", record.timestamp.to_string());
    set("DELIVERY_COUNT", delivery_count.to_string());
    match key.map(|key| (key, as_text(key))) {
        None => {}
        Some((key, _)) if key.len() > MAX_BYTES => omitted.push("key"),
        Some((_, Some(text))) => _ = set("KEY", text.to_owned()),
        Some((key, None)) => _ = set("KEY_BASE64", STANDARD.encode(key)),
    }
    let headers = headers_json(record).to_string();
    if headers.len() > MAX_BYTES {
        omitted.push("headers");
    } else {
        set("HEADERS", headers);
        for (name, value) in &record.headers {
            if let Some(text) = value.as_deref().and_then(as_text) {
                let word = name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
                set(&format!("HEADER_{}", word.to_ascii_uppercase()), text.to_owned());
            }
        }
    }
    set("OMITTED", omitted.join(","));
    all
}

fn as_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'))
}
