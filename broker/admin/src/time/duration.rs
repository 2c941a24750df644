//! Parses and formats durations.

use jiff::{Span, SpanRelativeTo};

/// Parses an ISO 8601 duration, as Kafka's tools do, or a short form such as `90s`, `7d` or `1 h 30 min`.
pub fn parse_duration(text: &str) -> Result<i64, String> {
    let text = text.trim();
    let is_iso = text.trim_start_matches('+').starts_with(['P', 'p']);
    if !is_iso && text.split(|letter: char| !letter.is_alphabetic()).any(|unit| unit == "M") {
        return Err("must not use M, which could mean months; write m for minutes or d for days".to_owned());
    }
    let span = text.to_ascii_lowercase().parse::<Span>();
    span.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()))
        .ok()
        // The comma of `1,000s` would be read as a decimal point, and `16:30:00` is more often a time of day.
        .filter(|duration| !duration.is_negative() && !text.contains([',', ':']))
        .and_then(|duration| i64::try_from(duration.as_millis()).ok())
        .ok_or_else(|| "must be a duration such as 30m, 12h, 7d or PT12H".to_owned())
}

/// Like [`parse_duration`], where a number alone has a documented `unit`, such as `s` or `ms`.
pub fn parse_duration_in(text: &str, unit: &str) -> Result<i64, String> {
    match text.trim().parse::<f64>() {
        Ok(number) => parse_duration(&format!("{number:.3}{unit}")),
        Err(_) => parse_duration(text),
    }
}

/// Formats a duration with at most two units, such as `3 min 20 s`.
pub fn format_duration(ms: u64) -> String {
    match ms / 1000 {
        0 => format!("{ms} ms"),
        seconds @ 1..60 => format!("{seconds} s"),
        seconds @ 60..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        seconds @ 3600..172_800 => format!("{} h {} min", seconds / 3600, seconds % 3600 / 60),
        seconds => format!("{} d {} h", seconds / 86_400, seconds % 86_400 / 3600),
    }
}
