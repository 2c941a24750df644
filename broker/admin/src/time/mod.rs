//! Parses and formats times and durations. Values are in milliseconds, like Kafka's timestamps.
//!
//! `docs/develop/records.md` lists the forms. An error continues a sentence that begins with the value's name.

mod date;
mod duration;
#[cfg(test)]
mod tests;

pub use duration::{format_duration, parse_duration, parse_duration_in};
use jiff::Timestamp;
use ottla_types::unix_time::Unit;
use std::ops::Range;

const NANOS_PER_MILLI: i128 = 1_000_000;
const NANOS_PER_MICRO: i128 = 1_000;
/// The years 1970 to 2099.
const PLAUSIBLE_MS: Range<i64> = 0..4_102_444_800_000;
/// By default, a broker refuses a record whose timestamp is further ahead (`message.timestamp.after.max.ms`).
const MAX_AHEAD_MS: i64 = 3_600_000;
const EXPECTED: &str = "must be a time such as 2026-11-22 20:15, 8:00 +0100, now-48h or 1795378500000";

pub fn now_ms() -> i64 {
    Timestamp::now().as_millisecond()
}

/// Formats a timestamp as RFC 3339 in UTC. Producers can send any value, so one outside the calendar's range
/// is printed as a number.
pub fn format(timestamp_ms: i64) -> String {
    Timestamp::from_millisecond(timestamp_ms)
        .map_or_else(|_| timestamp_ms.to_string(), |time| format!("{time:.3}"))
}

/// Like [`format()`], with the further digits that the time needs.
pub fn format_ns(time_ns: i128) -> String {
    let time_ms = (time_ns / NANOS_PER_MILLI) as i64;
    match time_ns % NANOS_PER_MILLI {
        rest_ns @ 1.. => format(time_ms).replace('Z', &format!("{rest_ns:06}Z")),
        _ => format(time_ms),
    }
}

/// Parses a Unix time, a date, a time of today, or a distance from now. The offset defaults to UTC.
pub fn parse(text: &str) -> Result<i64, String> {
    let time_ms = parse_ns(text)?.div_euclid(NANOS_PER_MILLI) as i64;
    if !PLAUSIBLE_MS.contains(&time_ms) {
        return Err(format!("must be in the years 1970 to 2099, but is {}", format(time_ms)));
    }
    Ok(time_ms)
}

/// Like [`parse`], for a time among the records of a log. These lie in the past, so a duration is an age.
pub fn parse_time_or_age(text: &str) -> Result<i64, String> {
    match parse_duration(text) {
        Ok(age_ms) => Ok((now_ms() - age_ms).max(0)),
        Err(_) if parse_ns(text).is_err() => Err(format!("{EXPECTED}, or an age such as 30m or 7d")),
        Err(_) => parse(text),
    }
}

/// Like [`parse_time_or_age`], for a position. A time in the future would select the end, and skip all records.
pub fn parse_position(text: &str) -> Result<i64, String> {
    let time_ms = parse_time_or_age(text)?;
    if time_ms > now_ms() + MAX_AHEAD_MS {
        return Err(format!("must not be in the future, but is {}", format(time_ms)));
    }
    Ok(time_ms)
}

/// Like [`parse`], but in nanoseconds, and with a date of any year.
pub fn parse_ns(text: &str) -> Result<i128, String> {
    parse_at(text, Timestamp::now()).ok_or_else(|| EXPECTED.to_owned())
}

/// Like [`parse_ns`], but only for the forms that do not depend on the current time.
pub fn absolute_ns(text: &str) -> Option<i128> {
    unix_ns(text).or_else(|| date::parse(text, None))
}

/// Reads a time within a record. Nobody can be asked about it, so a number of no known unit is in milliseconds.
pub fn of_field_ns(text: &str) -> Option<i128> {
    absolute_ns(text).or_else(|| Some(i128::from(text.parse::<u64>().ok()?) * NANOS_PER_MILLI))
}

fn parse_at(text: &str, now: Timestamp) -> Option<i128> {
    // Browsers and word processors write other blanks, and another minus sign.
    let text = Vec::from_iter(text.split_whitespace()).join(" ").replace('\u{2212}', "-");
    let from_now = || Some(i128::from(now.as_millisecond() + distance_ms(&text)?) * NANOS_PER_MILLI);
    unix_ns(&text).or_else(from_now).or_else(|| date::parse(&text, Some(now)))
}

fn unix_ns(text: &str) -> Option<i128> {
    if let Ok(number) = text.parse() {
        return Some(i128::from(number) * Unit::of(number)?.nanoseconds());
    }
    let number = text.parse::<f64>().ok().filter(|number| *number >= 1.0)?;
    // The digits of a float end at about a quarter of a microsecond.
    let micros = number * (Unit::of(number as i64)?.nanoseconds() as f64 / NANOS_PER_MICRO as f64);
    Some(micros.round() as i128 * NANOS_PER_MICRO)
}

/// Parses `now`, `now-48h`, `now + 1h` and `3 days ago`.
fn distance_ms(text: &str) -> Option<i64> {
    // The case of the rest tells `1M` from `1m`.
    let (first, rest) = text.split_at_checked("now".len())?;
    if !first.eq_ignore_ascii_case("now") {
        let (age, last) = text.rsplit_once(' ')?;
        return last.eq_ignore_ascii_case("ago").then_some(-parse_duration(age).ok()?);
    }
    match rest.trim_start().split_at_checked(1) {
        Some(("+", distance)) => parse_duration(distance).ok(),
        Some(("-", distance)) => Some(-parse_duration(distance).ok()?),
        _ => rest.is_empty().then_some(0),
    }
}
