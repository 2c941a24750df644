//! The log format. The client tests also read it with Kafka's own formatter.

use super::*;
use proptest::prelude::*;

fn transaction() -> impl Strategy<Value = Transaction> {
    let producer =
        || prop_oneof![Just(NEW), (0..i64::MAX, 0..=i16::MAX).prop_map(|(id, epoch)| producer(id, epoch))];
    let partitions = prop::collection::btree_set(
        ("[a-c]", 0..4).prop_map(|(name, index)| TopicPartition::new(name, index)),
        0..6,
    );
    ((producer(), producer(), producer()), any::<(i32, i64, i64)>(), 0..6_usize, 0..3, partitions).prop_map(
        |(
            (producer, previous_producer, next),
            (timeout_ms, start_ms, last_update_ms),
            state,
            level,
            partitions,
        )| {
            Transaction {
                unclean_epoch: LeaderEpoch(0),
                producer,
                previous_producer,
                next_producer_id: next.id,
                timeout_ms,
                state: State::ALL[state],
                partitions: partitions.into_iter().filter(|_| state > 0).collect(),
                start_ms,
                last_update_ms,
                version: TransactionVersion::from_level(level),
            }
        },
    )
}

proptest! {
    #[test]
    fn records_round_trip_at_every_level(id in ".{1,20}", transaction in prop::option::of(transaction()), level in 0..3) {
        let (key, value) = record::encode(&id, transaction.as_ref(), TransactionVersion::from_level(level));
        let expected = Record { transactional_id: id.into(), transaction };
        prop_assert_eq!(Record::decode(&key, value.as_deref()), Ok(Some(expected)));
    }

    #[test]
    fn a_truncated_value_is_an_error(transaction in transaction(), cut in any::<prop::sample::Index>()) {
        let (key, value) = record::encode(ID, Some(&transaction), V2);
        let value = value.unwrap();
        prop_assert!(Record::decode(&key, Some(&value[..cut.index(value.len())])).is_err());
    }
}

#[test]
fn an_idle_producer_is_stored_in_kafkas_layout() {
    let transaction = Transaction { last_update_ms: 9, ..Driver::at_epoch(3).state().clone() };
    let (key, value) = record::encode(ID, Some(&transaction), V0);
    assert_eq!(&key[..], b"\0\0\0\x03app");
    let fields: [&[u8]; 8] =
        [&[0; 2], &[0; 8], &[0, 3], &[0, 0, 0x27, 0x10], &[0], &[0xff; 4], &9_i64.to_be_bytes(), &[0xff; 8]];
    assert_eq!(value.unwrap(), fields.concat());
}

/// The released build 4633718 writes these bytes.
#[test]
fn a_transaction_with_every_tagged_field_keeps_its_bytes() {
    use State::*;
    for (status, state) in (1..).zip([Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort]) {
        let transaction = Transaction {
            producer: producer(1, 2),
            previous_producer: producer(3, 4),
            next_producer_id: ProducerId(5),
            timeout_ms: 6,
            state,
            partitions: vec![partition(7), partition(8)],
            last_update_ms: 9,
            unclean_epoch: LeaderEpoch(0),
            start_ms: 10,
            version: V2,
        };
        let fields: [&[u8]; 8] = [
            b"\0\x01\0\0\0\0\0\0\0\x01\0\x02\0\0\0\x06",
            &[status],
            b"\x02\x07orders\x03\0\0\0\x07\0\0\0\x08\0",
            b"\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x0a",
            b"\x04\0\x08\0\0\0\0\0\0\0\x03",
            b"\x01\x08\0\0\0\0\0\0\0\x05",
            b"\x02\x02\0\x02",
            b"\x90\x4e\x02\0\x04",
        ];
        let (key, value) = record::encode(ID, Some(&transaction), V2);
        assert_eq!(value.unwrap(), fields.concat());
        let expected = Record { transactional_id: ID.into(), transaction: Some(transaction) };
        assert_eq!(Record::decode(&key, Some(&fields.concat())), Ok(Some(expected)));
    }
}

#[test]
fn unknown_keys_are_skipped_and_unknown_values_are_errors() {
    assert_eq!(Record::decode(&[0, 9], None), Ok(None));
    assert!(Record::decode(b"\0\0\0\x01a", Some(&[0, 2])).is_err());
}
