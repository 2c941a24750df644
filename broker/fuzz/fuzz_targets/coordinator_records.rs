//! Fuzzes the records of `__consumer_offsets` and `__transaction_state`, and consumer protocol payloads. Every
//! record that decodes must replay into a shard, and group records must round-trip.
//!
//! Each input record is a key length and a value length (little-endian u16, 0xffff for a tombstone), followed
//! by the key and the value.

#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_groups_core::records::{Decoded, Record};
use ottla_groups_core::{GroupSettings, NoTopics, RequestContext, Shard, consumer_protocol};
use ottla_transactions_core::{Config, Sequence};
use ottla_types::{LeaderEpoch, ProducerId, Timestamps};

const TOMBSTONE: u16 = u16::MAX;

fuzz_target!(|data: &[u8]| {
    let _ = consumer_protocol::subscribed_topics(data);
    let _ = consumer_protocol::decode_assignment(data);
    let mut shard = Shard::new(GroupSettings::default().into());
    let mut transactions = Vec::new();
    let mut rest = data;
    let mut offset = 0;
    while let &[key_low, key_high, value_low, value_high, ref more @ ..] = rest {
        let (key, more) = take(more, u16::from_le_bytes([key_low, key_high]));
        let length = u16::from_le_bytes([value_low, value_high]);
        let (value, more) = if length == TOMBSTONE {
            (None, more)
        } else {
            let (value, more) = take(more, length);
            (Some(value), more)
        };
        rest = more;
        transactions.extend(ottla_transactions_core::Record::decode(key, value).ok().flatten());
        let Ok(Decoded::Known(record)) = Record::decode(key, value) else { continue };
        let (key, value) = record.encode();
        let again = Record::decode(&key, value.as_deref());
        assert_eq!(again, Ok(Decoded::Known(record.clone())), "a record does not read back");
        shard.replay(&record, offset, ProducerId::NONE);
        offset += 1;
    }
    let at = Timestamps { now_ms: 1_000, wall_ms: 1_700_000_000_000 };
    end_transactions(transactions, at);
    let call = RequestContext { at, topics: &NoTopics };
    let _ = shard.loaded(call);
    let _ = shard.stats();
    for _ in 0..50 {
        let Some(due) = shard.poll_timeout().filter(|due| *due < 1_000_000) else { break };
        let at = Timestamps { now_ms: due, wall_ms: 1_700_000_000_000 };
        for record in shard.handle_timeout(RequestContext { at, topics: &NoTopics }).records {
            shard.replay(&record, offset, ProducerId::NONE);
            offset += 1;
        }
    }
});

/// Every transaction that a coordinator can load must end once its timeout has passed.
fn end_transactions(records: Vec<ottla_transactions_core::Record>, at: Timestamps) {
    let quota = std::sync::Arc::default();
    let mut shard = ottla_transactions_core::Shard::<()>::new(Config::default(), LeaderEpoch(1), quota);
    records.into_iter().for_each(|record| shard.replay(record, at));
    shard.loaded(at);
    let at = Timestamps { now_ms: at.now_ms + (1 << 32), ..at };
    shard.handle_timeout(at);
    let mut committed = Sequence::LOADED;
    while let Some(batch) = shard.next_batch(at.now_ms) {
        shard.appended(batch.sequence);
        committed = batch.sequence;
    }
    for (id, _) in shard.committed(committed, at) {
        shard.markers_written(&id, at);
    }
    assert!(shard.list().unwrap().all(|(_, transaction)| !transaction.state.is_open()));
}

fn take(bytes: &[u8], length: u16) -> (&[u8], &[u8]) {
    bytes.split_at(usize::from(length).min(bytes.len()))
}
