//! Draws series as SVG. The labels are HTML, so that they keep their size at every width.

use super::format::{self, or_dash};
use super::{Tone, notice, tabs};
use crate::error::Error;
use crate::visit::Visit;
use maud::{Markup, html};
use ottla_admin::time::format_duration;
use ottla_client::ClientError;
use ottla_client::activity::{Activity, POINTS, Period, Series, merge};
use std::fmt::Write;

const PERIODS: [(Period, &str, &str); 3] =
    [(Period::TenMinutes, "", "10 min"), (Period::TwoHours, "2h", "2 h"), (Period::Day, "24h", "24 h")];
/// A line is interrupted where measurements are further apart.
const MAX_GAP_MS: u64 = 65_000;

pub fn period(visit: &Visit) -> Period {
    PERIODS
        .iter()
        .find(|(_, key, _)| *key == visit.params.text("period"))
        .map_or(Period::TenMinutes, |it| it.0)
}

/// A section of graphs, with the choice of their period.
pub fn section(visit: &Visit, title: &str, graphs: Markup) -> Markup {
    let links = PERIODS.map(|(it, key, title)| (title, visit.url(&[("period", key)]), it == period(visit)));
    html! { section { div.heading { h2 { (title) } (tabs("Period", &links)) } div.graphs { (graphs) } } }
}

/// Takes the place of the graphs whose history could not be read.
pub fn unavailable(error: ClientError) -> Markup {
    notice(Tone::Warning, &format!("The history is unknown. {}", Error::from(error).message))
}

/// Combines one series of all brokers.
fn combined(reports: &[Activity], series: fn(&Activity) -> &Series, combine: fn(u64, u64) -> u64) -> Series {
    let mut all = Series::new();
    reports.iter().for_each(|report| merge(&mut all, series(report), combine));
    all
}

pub fn traffic(reports: &[Activity], period: Period) -> Markup {
    let sum = |series| combined(reports, series, u64::saturating_add);
    draw(
        "Throughput",
        period,
        format::rate,
        &[("In", sum(|it| &it.bytes_in)), ("Out", sum(|it| &it.bytes_out))],
    )
}

/// Each value is that of the slowest broker.
pub fn latency(reports: &[Activity], period: Period) -> Markup {
    let slowest = |series| combined(reports, series, u64::max);
    draw(
        "Produce latency",
        period,
        format::latency,
        &[("Median", slowest(|it| &it.produce_p50_us)), ("p99", slowest(|it| &it.produce_p99_us))],
    )
}

/// Draws up to two named series.
pub fn draw(title: &str, period: Period, format: fn(u64) -> String, lines: &[(&str, Series)]) -> Markup {
    let peak = lines.iter().flat_map(|(_, series)| series.iter().flatten()).max().copied();
    let (top, classes) = (round_up(peak.unwrap_or(0)), ["first", "second"]);
    let value_at = |series: &Series, index: usize| or_dash(series.get(index).copied().flatten().map(format));
    let hint = |index: usize| {
        let values = lines.iter().map(|(name, series)| format!("\n{name} {}", value_at(series, index)));
        format!(
            "{} ago{}",
            format_duration((POINTS - index) as u64 * period.step_ms()),
            values.collect::<String>()
        )
    };
    html! {
        figure.graph {
            figcaption {
                strong { (title) }
                @for ((name, series), class) in lines.iter().zip(classes) {
                    span.legend.(class) { (name) " " b { (value_at(series, POINTS - 1)) } }
                }
            }
            @if let Some(peak) = peak {
                div.scale aria-hidden="true" {
                    @for value in [top, top / 2] { span { (format(value).replace(".0 ", " ")) } } span { "0" }
                }
                svg viewBox={ "0 0 " (POINTS - 1) " 100" }
                preserveAspectRatio="none" role="img" aria-label={
                    (title) ", with a peak of " (format(peak))
                } {
                    @for y in [0, 50, 100] { line x1="0" x2=(POINTS - 1) y1=(y) y2=(y) {} }
                    @for ((_, series), class) in lines.iter().zip(classes) {
                        @let (line, area) = paths(series, top, period);
                        g.(class) { path.area d=(area) {} path.line d=(line) {} }
                    }
                    @for index in 0..POINTS {
                        rect x=(index as f64 - 0.5) width="1" height="100" { title { (hint(index)) } }
                    }
                }
                div.times aria-hidden="true" {
                    @for (_, _, title) in PERIODS.iter().filter(|it| it.0 == period) {
                        span { (title) " ago" }
                    }
                    span { "now" }
                }
            } @else {
                p.waiting { "Nothing was measured in this period. Brokers take a sample every 5 seconds." }
            }
        }
    }
}

/// The top of a scale, whose half is a round number too.
fn round_up(peak: u64) -> u64 {
    let unit = 10_u64.pow(peak.max(10).ilog10() - 1);
    [10, 16, 20, 30, 40, 60, 80, 100]
        .into_iter()
        .map(|factor| unit.saturating_mul(factor))
        .find(|top| *top >= peak)
        .unwrap_or(peak)
}

/// The line through the values, and the area below it.
fn paths(series: &Series, top: u64, period: Period) -> (String, String) {
    let points = series
        .iter()
        .zip(0_u64..)
        .filter_map(|(value, x)| Some((x, 100.0 - 100.0 * (*value)? as f64 / top as f64)));
    let (mut line, mut area, max_gap) =
        (String::new(), String::new(), (MAX_GAP_MS / period.step_ms()).max(1));
    for run in points.collect::<Vec<_>>().chunk_by(|a, b| b.0 - a.0 <= max_gap) {
        let Some((x, y)) = run.first() else { continue };
        let steps: String = run.iter().map(|(x, y)| format!("L{x} {y:.1}")).collect();
        _ = write!(line, "M{x} {y:.1}{steps}");
        _ = write!(area, "M{x} 100{steps}V100Z");
    }
    (line, area)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scale_ends_at_a_round_number() {
        assert_eq!([0, 10, 11, 950, 2_100, u64::MAX].map(round_up), [10, 10, 16, 1_000, 3_000, u64::MAX]);
    }

    #[test]
    fn a_line_is_interrupted_where_measurements_are_missing() {
        let (line, _) = paths(&vec![Some(0), Some(5), None, Some(10)], 10, Period::TwoHours);
        assert_eq!(line, "M0 100.0L0 100.0L1 50.0M3 0.0L3 0.0");
    }
}
