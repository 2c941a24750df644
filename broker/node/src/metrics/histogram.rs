//! A latency histogram for the request path.
//!
//! Each request records six durations under one lock. In the `prometheus` crate, each of them costs three atomic
//! additions and a compare-and-swap loop.

use std::time::Duration;

use super::exposition::Exposition;

/// Upper bounds in microseconds, and as Prometheus's `le` in seconds.
const BOUNDS: [(u64, &str); 18] = [
    (50, "0.00005"),
    (100, "0.0001"),
    (250, "0.00025"),
    (500, "0.0005"),
    (1_000, "0.001"),
    (2_500, "0.0025"),
    (5_000, "0.005"),
    (10_000, "0.01"),
    (25_000, "0.025"),
    (50_000, "0.05"),
    (100_000, "0.1"),
    (250_000, "0.25"),
    (500_000, "0.5"),
    (1_000_000, "1"),
    (2_500_000, "2.5"),
    (5_000_000, "5"),
    (10_000_000, "10"),
    (30_000_000, "30"),
];

/// Non-cumulative bucket counts, and the sum of all observations.
#[derive(Debug, Default)]
pub struct DurationHistogram {
    buckets: [u64; BOUNDS.len() + 1],
    sum_ns: u64,
}

/// The buckets of a histogram at one moment.
#[derive(Debug, Clone, Copy, Default)]
pub struct BucketCounts([u64; BOUNDS.len() + 1]);

impl BucketCounts {
    /// A quantile of the observations since `earlier`, interpolated within its bucket; `None` without any.
    pub fn quantile_us(&self, earlier: &Self, quantile: f64) -> Option<u64> {
        let counts = || self.0.iter().zip(earlier.0).map(|(now, before)| now.saturating_sub(before) as f64);
        let (mut rank, mut lower) = (Some(counts().sum::<f64>() * quantile).filter(|rank| *rank > 0.0)?, 0);
        for (count, (upper, _)) in counts().zip(BOUNDS) {
            if rank <= count {
                return Some(lower + ((upper - lower) as f64 * rank / count) as u64);
            }
            (rank, lower) = (rank - count, upper);
        }
        Some(lower)
    }
}

impl DurationHistogram {
    pub fn observe(&mut self, duration: Duration) {
        let nanos = duration.as_nanos() as u64;
        // Most durations are in the first bucket.
        let bucket = BOUNDS.iter().take_while(|(bound_us, _)| nanos / 1_000 > *bound_us).count();
        self.buckets[bucket] += 1;
        self.sum_ns = self.sum_ns.wrapping_add(nanos);
    }

    pub fn add(&mut self, other: &Self) {
        self.buckets.iter_mut().zip(other.buckets).for_each(|(sum, count)| *sum += count);
        self.sum_ns = self.sum_ns.wrapping_add(other.sum_ns);
    }

    pub fn counts(&self) -> BucketCounts {
        BucketCounts(self.buckets)
    }

    /// Writes the samples of a family `name`, with `labels` on each.
    pub fn write(&self, out: &mut Exposition, name: &str, labels: &[(&str, &str)]) {
        let bucket_name = format!("{name}_bucket");
        let mut all_labels = labels.to_vec();
        let mut count = 0;
        for (index, bucket) in self.buckets.iter().enumerate() {
            count += bucket;
            let bound = BOUNDS.get(index).map_or("+Inf", |(_, bound)| bound);
            all_labels.push(("le", bound));
            out.sample(&bucket_name, &all_labels, count);
            all_labels.pop();
        }
        out.sample(&format!("{name}_sum"), labels, self.sum_ns as f64 / 1e9);
        out.sample(&format!("{name}_count"), labels, count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_covers_only_the_later_observations() {
        let mut histogram = DurationHistogram::default();
        histogram.observe(Duration::from_secs(1));
        let earlier = histogram.counts();
        assert_eq!(earlier.quantile_us(&earlier, 0.5), None);
        histogram.observe(Duration::from_micros(700));
        assert_eq!(histogram.counts().quantile_us(&earlier, 0.5), Some(750));
    }

    #[test]
    fn a_duration_counts_in_its_bucket_and_all_above() {
        let mut histogram = DurationHistogram::default();
        for micros in [50, 51, 2_000_000, 60_000_000] {
            histogram.observe(Duration::from_micros(micros));
        }
        let mut out = Exposition::default();
        histogram.write(&mut out, "x", &[("api", "Produce")]);
        let text = out.into_text();
        for line in [
            "x_bucket{api=\"Produce\",le=\"0.00005\"} 1",
            "x_bucket{api=\"Produce\",le=\"0.0001\"} 2",
            "x_bucket{api=\"Produce\",le=\"1\"} 2",
            "x_bucket{api=\"Produce\",le=\"30\"} 3",
            "x_bucket{api=\"Produce\",le=\"+Inf\"} 4",
            "x_sum{api=\"Produce\"} 62.000101",
            "x_count{api=\"Produce\"} 4",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
    }

    #[test]
    fn bounds_ascend_and_agree_with_their_text() {
        assert!(BOUNDS.is_sorted());
        for (micros, text) in BOUNDS {
            assert_eq!(text.parse::<f64>().unwrap(), micros as f64 / 1e6);
        }
    }
}
