//! Parses and formats times and durations. Values are in milliseconds, like Kafka's timestamps.

use jiff::{Span, SpanRelativeTo, Timestamp};
use ottla_decode::avro::Clock;
use ottla_types::unix_time::Unit;
use std::ops::Range;

const NANOS_PER_MILLI: i128 = 1_000_000;
/// The years 1970 to 2099.
const PLAUSIBLE_MS: Range<i64> = 0..4_102_444_800_000;
/// By default, a broker refuses a record whose timestamp is further ahead (`message.timestamp.after.max.ms`).
const MAX_AHEAD_MS: i64 = 3_600_000;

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
    let time_ms = parse_ns(text)?.div_euclid(NANOS_PER_MILLI) as i64;
    if !PLAUSIBLE_MS.contains(&time_ms) {
        return Err(format!("must be in the years 1970 to 2099, but is {}", format(time_ms)));
    }
    Ok(time_ms)
}

/// Like [`parse`], for a position in a log. A time in the future would select the end, and skip all records.
pub fn parse_position(text: &str) -> Result<i64, String> {
    let time_ms = parse(text)?;
    if time_ms > now_ms() + MAX_AHEAD_MS {
        return Err(format!("must not be in the future, but is {}", format(time_ms)));
    }
    Ok(time_ms)
}

/// Like [`parse`], but in nanoseconds, and with a date of any year.
pub fn parse_ns(text: &str) -> Result<i128, String> {
    let time_ns = if let Ok(number) = text.parse() {
        Unit::of(number).map(|unit| i128::from(number) * unit.nanoseconds())
    } else if let Ok(number) = text.parse::<f64>() {
        let in_ms = |unit: Unit| (number * (unit.nanoseconds() as f64 / 1e6)).round() as i128;
        Unit::of(number as i64).filter(|_| number >= 1.0).map(|unit| in_ms(unit) * NANOS_PER_MILLI)
    } else {
        // The console, Git and Go put a blank before the zone.
        Clock::Utc.parse(&text.strip_suffix(" UTC").unwrap_or(text).replace(" +", "+").replace(" -", "-"))
    };
    time_ns.ok_or_else(|| {
        "must be a date such as 2026-11-22T20:15:00Z, or a Unix time such as 1795378500000".to_owned()
    })
}

/// Reads a time within a record. Nobody can be asked about it, so a number of no known unit is in milliseconds.
pub fn of_field_ns(text: &str) -> Option<i128> {
    parse_ns(text).ok().or_else(|| Some(i128::from(text.parse::<u64>().ok()?) * NANOS_PER_MILLI))
}

/// Parses an ISO 8601 duration, as Kafka's tools do, or a short form such as `90s` or `7d`.
pub fn parse_duration(text: &str) -> Result<i64, String> {
    let text = text.trim();
    let is_iso = text.trim_start_matches('+').starts_with(['P', 'p']);
    if !is_iso && text.split(|letter: char| !letter.is_alphabetic()).any(|unit| unit == "M") {
        return Err("must not use M, which could mean months; write m for minutes or d for days".to_owned());
    }
    let span = text.to_ascii_lowercase().parse::<Span>();
    span.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()))
        .ok()
        // The comma of `1,000s` would be read as a decimal point.
        .filter(|duration| !duration.is_negative() && !text.contains(','))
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
        assert_eq!(parse("1795378500929.2"), Ok(1_795_378_500_929));
        assert_eq!(parse("0"), Ok(0));
    }

    #[test]
    fn a_text_that_could_mean_another_time_is_refused() {
        let numbers =
            ["1234", "2027", "20270105", "202701051200", "20270105120000", "20270105.12", "0.5", "nan"];
        let dates =
            ["0027-01-05", "1969-12-31", "2612-01-05", "01/05/2027", "2027-01-05T12:00[Europe/Berlin]"];
        for text in numbers.into_iter().chain(dates) {
            assert!(parse(text).is_err(), "{text}");
        }
        assert_eq!(of_field_ns("1234"), Some(1_234_000_000));
    }

    #[test]
    fn a_position_is_not_in_the_future() {
        assert!(parse_position(&format(now_ms() + 60_000)).is_ok());
        assert!(parse_position(&format(now_ms() + 2 * MAX_AHEAD_MS)).unwrap_err().contains("future"));
    }

    #[test]
    fn durations_are_parsed_in_both_forms() {
        assert_eq!(parse_duration("90s"), Ok(90_000));
        assert_eq!(parse_duration("7d"), Ok(604_800_000));
        assert_eq!(parse_duration("P1W"), Ok(604_800_000));
        assert_eq!(parse_duration("P1DT2H30M"), Ok(95_400_000));
        assert_eq!(parse_duration("PT0S"), Ok(0));
        assert_eq!(["1m", "PT1M", "1MIN"].map(parse_duration), [Ok(60_000), Ok(60_000), Ok(60_000)]);
        for invalid in ["", "P", "5", "12x", "PT5", "h", "-1h", "P1M", "1M", "1M 2d", "1mo", "1y", "1,000s"] {
            assert!(parse_duration(invalid).is_err(), "{invalid}");
        }
    }
}
