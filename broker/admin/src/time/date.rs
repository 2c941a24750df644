//! Parses a date, a time of day and an offset, in ISO 8601 and in the looser forms that people type.
//!
//! The year comes first, because `01/05/2027` has two meanings. So have many names of zones, such as IST.

use jiff::civil::{Date, Time};
use jiff::fmt::strtime;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use ottla_decode::avro::Clock;

const EPOCH: Date = Date::constant(1970, 1, 1);
const YEAR_DIGITS: usize = 4;
const MAX_OFFSET_SECONDS: i32 = 14 * 3600;
const NAMES_OF_UTC: [&str; 3] = ["utc", "gmt", "z"];

/// Returns nanoseconds since 1970. Without `now`, the text must have a date.
pub(super) fn parse(text: &str, now: Option<Timestamp>) -> Option<i128> {
    // ISO 8601 would take 20270105 for a date, although it may as well be a number.
    if text.parse::<f64>().is_ok() {
        return None;
    }
    // After a blank, it would also take any number for a time of day.
    if !text.contains(' ')
        && let Some(time_ns) = Clock::Utc.parse(text)
    {
        return Some(time_ns);
    }
    // A search asks this for a field of every record.
    if now.is_none() && !begins_with_year(text) {
        return None;
    }
    let text = text.to_ascii_lowercase();
    let (day, rest) = split_day(&text);
    let (clock, zone) = rest.split_at(rest.find(['+', '-', 'u', 'g', 'z']).unwrap_or(rest.len()));
    // `12:00-13:00` is a period. Programs that put an offset there also write the seconds.
    if zone.starts_with('-') && clock.matches(':').count() == 1 && !clock.ends_with(' ') {
        return None;
    }
    let offset = offset(zone)?;
    let date = match day {
        "" | "today" => offset.to_datetime(now?).date(),
        "yesterday" => offset.to_datetime(now?).date().yesterday().ok()?,
        _ => Date::strptime("%Y-%m-%d", day.replace('/', "-")).ok()?,
    };
    let time = match clock.trim() {
        "" if !day.is_empty() => SignedDuration::ZERO,
        clock => time_of_day(clock)?,
    };
    Some((date.duration_since(EPOCH) + time - offset.duration_since(Offset::UTC)).as_nanos())
}

fn begins_with_year(text: &str) -> bool {
    text.split_at_checked(YEAR_DIGITS).is_some_and(|(year, rest)| {
        year.bytes().all(|byte| byte.is_ascii_digit()) && rest.starts_with(['-', '/'])
    })
}

/// The day is empty if the text begins with the time.
fn split_day(text: &str) -> (&str, &str) {
    if begins_with_year(text) {
        return text.split_once([' ', 't', ',']).unwrap_or((text, ""));
    }
    match text.split_once(' ').unwrap_or((text, "")) {
        (day @ ("today" | "yesterday"), rest) => (day, rest),
        _ => ("", text),
    }
}

/// Parses `8:00`, `20:15:00.5`, `24:00`, `8:00 pm` and `8pm`. A number alone is no time.
fn time_of_day(text: &str) -> Option<SignedDuration> {
    let halves = [("am", 0), ("a.m.", 0), ("pm", 12), ("p.m.", 12)];
    let half = halves.iter().find_map(|(name, first_hour)| Some((text.strip_suffix(name)?, *first_hour)));
    let digits = half.map_or(text, |(digits, _)| digits.trim_end());
    if !digits.bytes().all(|byte| byte.is_ascii_digit() || b":.,".contains(&byte)) {
        return None;
    }
    let (hour, minutes) = digits.split_once(':').or(half.map(|_| (digits, "00")))?;
    let within_hour = format!("00:{minutes}").parse::<Time>().ok()?.duration_since(Time::midnight());
    let hour = match (hour.parse::<i64>().ok()?, half) {
        (hour @ 1..=12, Some((_, first_hour))) => first_hour + hour % 12,
        (hour @ 0..24, None) => hour,
        (24, None) if within_hour.is_zero() => 24,
        _ => return None,
    };
    Some(SignedDuration::from_hours(hour) + within_hour)
}

/// Parses `UTC`, `+0100`, `-05:00`, `GMT+1` and Go's `+0000 UTC`.
fn offset(text: &str) -> Option<Offset> {
    let named = NAMES_OF_UTC.iter().find_map(|name| text.strip_prefix(name)).map(str::trim_start);
    let digits = match named.unwrap_or(text) {
        "" | "+0000 utc" => return Some(Offset::UTC),
        // Without the name, `8:00 -9` could be a period.
        short if named.is_some() && short.len() == "+1".len() => short.replace('+', "+0").replace('-', "-0"),
        digits => digits.to_owned(),
    };
    let offset = ["%z", "%:::z"].iter().find_map(|format| strtime::parse(format, &digits).ok()?.offset())?;
    (offset.seconds().abs() <= MAX_OFFSET_SECONDS).then_some(offset)
}
