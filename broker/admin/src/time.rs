//! Parses and formats times and durations. Values are in milliseconds, like Kafka's timestamps.

use jiff::{Span, SpanRelativeTo, Timestamp};
use ottla_decode::avro::Clock;

const NANOS_PER_MILLI: i128 = 1_000_000;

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

/// Parses a Unix time, or an ISO 8601 date with an optional time. The offset defaults to UTC.
pub fn parse(text: &str) -> Result<i64, String> {
    parse_ns(text).map(|time_ns| (time_ns / NANOS_PER_MILLI) as i64)
}

/// Like [`parse`], but in nanoseconds.
pub fn parse_ns(text: &str) -> Result<i128, String> {
    if let Ok(number @ 0..) = text.parse() {
        return Ok(i128::from(number) * unit_ns(number));
    }
    if let Ok(seconds @ 1e9..4e9) = text.parse::<f64>() {
        return Ok((seconds * 1e3).round() as i128 * NANOS_PER_MILLI);
    }
    // The console, Git and Go put a blank before the zone.
    let text = &text.strip_suffix(" UTC").unwrap_or(text).replace(" +", "+").replace(" -", "-");
    Clock::Utc
        .parse(text)
        .ok_or_else(|| "must be Unix milliseconds or a time such as 2026-11-22T20:15:00Z".to_owned())
}

/// A Unix time is in milliseconds, unless only another unit puts it between the years 2001 and 2096.
const fn unit_ns(number: i64) -> i128 {
    match number {
        1_000_000_000..4_000_000_000 => 1_000_000_000,
        1_000_000_000_000_000..4_000_000_000_000_000 => 1_000,
        1_000_000_000_000_000_000..4_000_000_000_000_000_000 => 1,
        _ => NANOS_PER_MILLI,
    }
}

/// Parses an ISO 8601 duration, as Kafka's tools do, or a short form such as `90s` or `7d`.
pub fn parse_duration(text: &str) -> Result<i64, String> {
    let span = text.trim().to_ascii_lowercase().parse::<Span>();
    span.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()))
        .ok()
        .filter(|duration| !duration.is_negative())
        .and_then(|duration| i64::try_from(duration.as_millis()).ok())
        .ok_or_else(|| "must be a duration such as 30m, 12h, 7d or PT12H".to_owned())
}

/// Formats a duration with at most two units, such as `3 min 20 s`.
pub fn format_duration(ms: u64) -> String {
    match ms / 1000 {
        0 => format!("{ms} ms"),
        seconds @ 1..60 => format!("{seconds} s"),
        seconds @ 60..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        seconds => format!("{} h {} min", seconds / 3600, seconds % 3600 / 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_round_trip_in_utc() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_123, "2000-02-29T00:00:00.123Z"),
            (1_795_378_500_000, "2026-11-22T20:15:00.000Z"),
            (-1, "1969-12-31T23:59:59.999Z"),
        ] {
            assert_eq!(format(ms), text);
            assert_eq!(parse(text), Ok(ms));
        }
        assert_eq!(format(i64::MAX), i64::MAX.to_string());
        assert_eq!(parse("2000-02-29"), Ok(951_782_400_000));
        assert_eq!(parse("2026-11-22 20:15"), Ok(1_795_378_500_000));
        assert_eq!(parse("2026-11-22T21:15+01:00"), Ok(1_795_378_500_000));
        for text in ["2026-11-22 20:15:00.000 UTC", "2026-11-22 21:15:00 +0100", "2026-11-22 15:15 -05:00"] {
            assert_eq!(parse(text), Ok(1_795_378_500_000), "{text}");
        }
        for invalid in ["yesterday", "2026-13-01", "2026-02-30", "-1"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn the_unit_of_a_unix_time_follows_from_its_size() {
        for zeros in ["", "000", "000000", "000000000"] {
            assert_eq!(parse(&format!("1795378500{zeros}")), Ok(1_795_378_500_000));
        }
        assert_eq!(parse("1795378500.929"), Ok(1_795_378_500_929));
        assert_eq!(parse("1234"), Ok(1234));
    }

    #[test]
    fn durations_are_parsed_in_both_forms() {
        assert_eq!(parse_duration("90s"), Ok(90_000));
        assert_eq!(parse_duration("7d"), Ok(604_800_000));
        assert_eq!(parse_duration("P1W"), Ok(604_800_000));
        assert_eq!(parse_duration("P1DT2H30M"), Ok(95_400_000));
        assert_eq!(parse_duration("PT0S"), Ok(0));
        for invalid in ["", "P", "5", "12x", "PT5", "h", "-1h", "P1M"] {
            assert!(parse_duration(invalid).is_err(), "{invalid}");
        }
    }
}
