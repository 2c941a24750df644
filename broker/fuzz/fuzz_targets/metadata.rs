//! Fuzzes metadata log entries, snapshots, Raft messages and controller requests, selected by the first byte.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use ottla_controller::{Controller, ControllerConfig, Request};
use ottla_metadata::quorum::{Effect, Quorum, QuorumConfig, Recovered};
use ottla_metadata::{Image, ImageDelta, NodeId};
use ottla_types::{BrokerId, DirectoryId, Uuid};

fuzz_target!(|data: &[u8]| {
    let Some((&choice, bytes)) = data.split_first() else { return };
    match choice % 4 {
        0 => entry(bytes),
        1 => snapshot(bytes),
        2 => message(bytes),
        _ => request(bytes),
    }
});

fn entry(bytes: &[u8]) {
    let Ok(records) = ottla_metadata::decode(Bytes::copy_from_slice(bytes)) else { return };
    assert_eq!(ottla_metadata::decode(ottla_metadata::encode(&records)).unwrap(), records);
    let mut image = Image::default();
    let _ = image.apply(&records, 1, &mut ImageDelta::default());
}

fn snapshot(bytes: &[u8]) {
    let Ok(image) = Image::from_snapshot(Bytes::copy_from_slice(bytes)) else { return };
    let written = image.to_snapshot();
    let again = Image::from_snapshot(written.clone()).expect("a snapshot that was just written");
    assert_eq!(again.to_snapshot(), written, "a snapshot does not read back");
}

fn message(bytes: &[u8]) {
    let node = |broker: i32| {
        let directory = DirectoryId(Uuid::from_u64_pair(1, 1 + u64::from(broker.unsigned_abs())));
        NodeId::new(BrokerId(broker), directory)
    };
    let founding = Recovered::founding(node(0), Image::default().to_snapshot());
    let mut quorum = Quorum::start(QuorumConfig::new(node(0), 1), founding).unwrap();
    drain_effects(&mut quorum);
    let _ = quorum.step(bytes);
    drain_effects(&mut quorum);
}

/// Drains a bounded number of effects. The quorum may fail but must not panic.
fn drain_effects(quorum: &mut Quorum) {
    for _ in 0..20 {
        let Ok(effects) = quorum.drain() else { return };
        if effects.is_empty() {
            return;
        }
        for effect in effects {
            if let Effect::Persist(persist) = effect {
                quorum.persisted(persist.number);
            }
        }
    }
}

fn request(bytes: &[u8]) {
    let Ok(request) = serde_json::from_slice::<Request>(bytes) else { return };
    let mut controller = Controller::new(Image::default(), 0, ControllerConfig::new(1));
    let records = controller.handle(0, request).records;
    assert_eq!(ottla_metadata::decode(ottla_metadata::encode(&records)).unwrap(), records);
    // Any records that the controller generates must apply to its image.
    let mut image = Image::default();
    image.apply(&records, 1, &mut ImageDelta::default()).expect("the controller's records apply");
}
