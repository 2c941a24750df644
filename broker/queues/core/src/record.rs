//! The records of `__share_group_state`: Kafka's ShareSnapshot and ShareUpdate, with tagged fields of Ottla.
//!
//! The key of an update ends in a slot number, which counts from each snapshot. Compaction therefore keeps the
//! last snapshot and all updates after it.

use super::stored::{
    Cause, Kind, Origin, RecordState, Removed, SchedulePosition, ShareKey, Snapshot, Update, Version,
};
use ottla_coordinator_core::EncodedRecord;
use ottla_coordinator_core::codec::{Reader, RecordError, Writer};
use ottla_types::{LeaderEpoch, Offset, TimestampMs, TopicId, TopicIdPartition};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::ops::Range;

const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
/// The keys of [`Kind::Letters`] have this added to their type.
const OF_LETTERS: i16 = 1_000;

const AVAILABLE: i8 = 0;
const ACQUIRED: i8 = 1;
const ACKNOWLEDGED: i8 = 2;
const ARCHIVING: i8 = 3;
const ARCHIVED: i8 = 4;

/// In a range, this tag has the time of an available or a leased record, or the cause of an archiving one.
const DETAIL_TAG: u32 = 100;
const INTERRUPTIONS_TAG: u32 = 101;

const VERSION_TAG: u32 = 100;
const DEAD_TAG: u32 = 101;
const SCHEDULE_TAG: u32 = 102;
/// 0.4.0 ignores these two tags, and that of the interruptions.
const ORIGIN_TAG: u32 = 103;
const REMOVED_TAG: u32 = 104;
/// These need `share.version` 4. The last two are JSON.
const FILTERED_TAG: u32 = 105;
const NOTES_TAG: u32 = 106;
const DETAILS_TAG: u32 = 107;

/// One record; a value of `None` is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    Snapshot(ShareKey, Option<Snapshot>),
    Update(ShareKey, i16, Option<Update>),
}

impl Record {
    #[must_use]
    pub fn encode(&self, now: TimestampMs) -> EncodedRecord {
        let (key, slot, value) = match self {
            Self::Snapshot(key, value) => (key, None, value.as_ref().map(|it| (&it.state, Some(it.version)))),
            Self::Update(key, slot, value) => (key, Some(*slot), value.as_ref().map(|it| (it, None))),
        };
        let key_type =
            slot.map_or(SNAPSHOT, |_| UPDATE) + if key.kind == Kind::Letters { OF_LETTERS } else { 0 };
        let mut writer = Writer::new(key_type, false, key.group.len() + 24);
        writer.str(&key.group);
        writer.uuid(key.id.topic_id.0);
        writer.i32(key.id.partition);
        slot.into_iter().for_each(|slot| writer.i16(slot));
        (writer.finish(), value.map(|(state, version)| write_value(state, version, now).finish()))
    }

    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, RecordError> {
        let mut reader = Reader::new(key);
        let (key_type, group) = (reader.i16("key type")?, reader.str("group")?);
        let id = TopicIdPartition {
            topic_id: TopicId(reader.uuid("topic id")?),
            partition: reader.i32("partition")?,
        };
        let (kind, key_type) = if key_type >= OF_LETTERS {
            (Kind::Letters, key_type - OF_LETTERS)
        } else {
            (Kind::Jobs, key_type)
        };
        let value = value.map(|value| read_value(value, key_type == SNAPSHOT)).transpose()?;
        match key_type {
            SNAPSHOT => Ok(Self::Snapshot(ShareKey { group, id, kind }, value)),
            UPDATE => {
                Ok(Self::Update(ShareKey { group, id, kind }, reader.i16("slot")?, value.map(|it| it.state)))
            }
            other => Err(RecordError::Value { field: "key type", value: other.into() }),
        }
    }
}

/// A snapshot has a `version`, which takes the place of Kafka's snapshot epoch and state epoch.
fn write_value(state: &Update, version: Option<Version>, now: TimestampMs) -> Writer {
    let mut writer = Writer::new(0, true, 64 + 20 * state.ranges.len());
    writer.i32(0);
    version.iter().for_each(|_| writer.i32(0));
    writer.i32(state.leader_epoch.0);
    writer.i64(state.start_offset);
    version.iter().flat_map(|version| [version.created_ms, now]).for_each(|time| writer.i64(time));
    writer.list(state.ranges.iter(), write_range);
    let number = version.map(|version| version.number.to_be_bytes());
    let dead = (state.dead != 0).then(|| state.dead.to_be_bytes());
    let schedule = state
        .schedule
        .map(|it| [it.first_offset, it.cursor.0, it.cursor.1, it.waiting].map(i64::to_be_bytes));
    let origin =
        state.origin.map(|origin| [origin.start_offset, origin.log_end_offset].map(i64::to_be_bytes));
    let removed = (!state.removed.is_empty()).then(|| {
        let fields =
            state.removed.iter().flat_map(|range| [range.offsets.start, range.offsets.end, range.jobs]);
        std::iter::once(state.removed.len() as i64)
            .chain(fields)
            .flat_map(i64::to_be_bytes)
            .collect::<Vec<u8>>()
    });
    let filtered = (state.filtered != 0).then(|| state.filtered.to_be_bytes());
    let notes = (!state.notes.is_empty()).then(|| to_json(&state.notes));
    let details = state.details.as_ref().map(to_json);
    let tags = [
        number.as_ref().map(|bytes| (VERSION_TAG, &bytes[..])),
        dead.as_ref().map(|bytes| (DEAD_TAG, &bytes[..])),
        schedule.as_ref().map(|fields| (SCHEDULE_TAG, fields.as_flattened())),
        origin.as_ref().map(|fields| (ORIGIN_TAG, fields.as_flattened())),
        removed.as_deref().map(|bytes| (REMOVED_TAG, bytes)),
        filtered.as_ref().map(|bytes| (FILTERED_TAG, &bytes[..])),
        notes.as_deref().map(|bytes| (NOTES_TAG, bytes)),
        details.as_deref().map(|bytes| (DETAILS_TAG, bytes)),
    ];
    writer.tags(tags.into_iter().flatten());
    writer
}

/// The JSON follows its length as an INT32.
fn to_json(value: &impl Serialize) -> Vec<u8> {
    let json = serde_json::to_vec(value).expect("the state has only strings as keys");
    [&(json.len() as i32).to_be_bytes()[..], &json].concat()
}

fn from_json<T: DeserializeOwned>(body: &mut Reader<'_>, field: &'static str) -> Result<T, RecordError> {
    body.set_flexible(false);
    serde_json::from_slice(&body.bytes(field)?).map_err(|_| RecordError::Text { field })
}

fn write_range(writer: &mut Writer, (offsets, state): &(Range<Offset>, RecordState)) {
    let (id, count, detail, interruptions) = match *state {
        RecordState::Available { count, at_ms, interruptions } => (AVAILABLE, count, at_ms, interruptions),
        RecordState::Leased { count, until_ms } => (ACQUIRED, count, until_ms, 0),
        RecordState::Archiving { count, cause } => (ARCHIVING, count, cause as i64, 0),
        RecordState::Finished => (ACKNOWLEDGED, 0, 0, 0),
    };
    writer.i64(offsets.start);
    writer.i64(offsets.end - 1);
    writer.i8(id);
    writer.i16(count);
    let detail = detail.to_be_bytes();
    let interruptions = interruptions.to_be_bytes();
    let tags = [(DETAIL_TAG, &detail[..]), (INTERRUPTIONS_TAG, &interruptions[..])];
    writer.tags(tags.into_iter().filter(|(_, bytes)| bytes.iter().any(|byte| *byte != 0)));
}

fn read_value(bytes: &[u8], is_snapshot: bool) -> Result<Snapshot, RecordError> {
    let mut reader = Reader::flexible_value(bytes, "share state")?;
    let mut version = Version { created_ms: 0, number: 0 };
    reader.i32("snapshot epoch")?;
    if is_snapshot {
        reader.i32("state epoch")?;
    }
    let leader_epoch = LeaderEpoch(reader.i32("leader epoch")?);
    let mut state = Update { leader_epoch, ..Update::starting_at(reader.i64("start offset")?) };
    if is_snapshot {
        version.created_ms = reader.i64("create timestamp")?;
        reader.i64("write timestamp")?;
    }
    state.ranges = reader.list("state batches", read_range)?;
    reader.tags(|tag, body| {
        let mut next = || body.i64("tagged field");
        match tag {
            VERSION_TAG => version.number = next()?,
            DEAD_TAG => state.dead = next()?,
            SCHEDULE_TAG => {
                state.schedule = Some(SchedulePosition {
                    first_offset: next()?,
                    cursor: (next()?, next()?),
                    waiting: next()?,
                })
            }
            ORIGIN_TAG => state.origin = Some(Origin { start_offset: next()?, log_end_offset: next()? }),
            REMOVED_TAG => {
                for _ in 0..next()? {
                    state.removed.push(Removed { offsets: next()?..next()?, jobs: next()? });
                }
            }
            FILTERED_TAG => state.filtered = next()?,
            NOTES_TAG => state.notes = from_json(body, "notes")?,
            DETAILS_TAG => state.details = Some(from_json(body, "details")?),
            _ => {}
        }
        Ok(())
    })?;
    Ok(Snapshot { version, state })
}

fn read_range(reader: &mut Reader<'_>) -> Result<(Range<Offset>, RecordState), RecordError> {
    let offsets = reader.i64("first offset")?..reader.i64("last offset")?.saturating_add(1);
    let (id, count, mut detail) = (reader.i8("delivery state")?, reader.i16("delivery count")?, 0);
    let mut interruptions = 0;
    reader.tags(|tag, body| {
        match tag {
            DETAIL_TAG => detail = body.i64("tagged field")?,
            INTERRUPTIONS_TAG => interruptions = body.i8("tagged field")?,
            _ => {}
        }
        Ok(())
    })?;
    let cause = [Cause::Rejected, Cause::DeliveryLimit, Cause::Expired, Cause::Removed]
        .into_iter()
        .find(|it| *it as i64 == detail);
    let state = match (id, cause) {
        (AVAILABLE, _) => RecordState::Available { count, at_ms: detail, interruptions },
        (ACQUIRED, _) => RecordState::Leased { count, until_ms: detail },
        (ARCHIVING, Some(cause)) => RecordState::Archiving { count, cause },
        (ACKNOWLEDGED | ARCHIVED, _) => RecordState::Finished,
        _ => return Err(RecordError::Value { field: "delivery state", value: id.into() }),
    };
    Ok((offsets, state))
}
