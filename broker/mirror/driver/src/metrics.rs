//! The metrics of mirrors. Leaders report their partitions, and the supervisor what concerns a whole mirror.

use super::Mirrors;
use super::link::Link;
use ottla_node::metrics::Exposition;
use ottla_types::mirror::MirrorState;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

/// The name, the second label and the help of a family.
type Family = (&'static str, &'static str, &'static str);

const PARTITIONS: Family = ("ottla_mirror_partitions", "state", "Mirror partitions that this broker leads.");
const LAG_RECORDS: Family =
    ("ottla_mirror_lag_records", "topic", "Offsets that the source has and this leader lacks.");
const LAG_SECONDS: Family =
    ("ottla_mirror_lag_seconds", "topic", "Time since this leader last had all records.");
const BYTES: Family = ("ottla_mirror_bytes_total", "", "Bytes copied from the source.");
const SKIPPED: Family =
    ("ottla_mirror_skipped_offsets_total", "", "Offsets that the source deleted before the copy.");
const OFFSETS_AGE: Family =
    ("ottla_mirror_offsets_age_seconds", "", "Time since all committed offsets were copied.");
const SOURCE_UP: Family =
    ("ottla_mirror_source_up", "", "1 if the source's metadata could be read and applied.");
const WARNINGS: Family =
    ("ottla_mirror_warnings", "", "Topics, settings, ACLs and consumers that are left at the source.");
const LATE: Family = ("ottla_mirror_late_records", "topic", "Offsets at the source beyond the stop offsets.");

/// The values of one mirror, by family and second label.
type Samples = BTreeMap<Family, BTreeMap<String, f64>>;

fn sample<'a>(samples: &'a mut Samples, family: Family, label: &str) -> &'a mut f64 {
    samples.entry(family).or_default().entry(label.to_owned()).or_default()
}

impl Mirrors {
    pub fn write_metrics(&self, out: &mut Exposition) {
        let mirrors: Vec<_> = self.links().into_iter().map(|link| (link.samples(), link)).collect();
        for family in
            [PARTITIONS, LAG_RECORDS, LAG_SECONDS, BYTES, SKIPPED, OFFSETS_AGE, SOURCE_UP, WARNINGS, LATE]
        {
            let (name, label, help) = family;
            out.family(name, if name.ends_with("_total") { "counter" } else { "gauge" }, help);
            for (samples, link) in &mirrors {
                for (text, value) in samples.get(&family).into_iter().flatten() {
                    let labels = [("mirror", link.name.as_str()), (label, text)];
                    out.sample(name, if label.is_empty() { &labels[..1] } else { &labels }, value);
                }
            }
        }
    }
}

impl Link {
    fn samples(&self) -> Samples {
        let (image, observed, mut all) = (self.broker.metadata.image(), &self.observed, Samples::new());
        MirrorState::ALL.iter().for_each(|state| *sample(&mut all, PARTITIONS, state.name()) = 0.0);
        for (id, status) in self.report().led {
            *sample(&mut all, PARTITIONS, status.state.name()) += 1.0;
            let Some(topic) = image.topic(id.topic_id).filter(|_| status.state < MirrorState::Stopping)
            else {
                continue;
            };
            *sample(&mut all, LAG_RECORDS, &topic.name) += status.lag().unwrap_or(0) as f64;
            // A leader that has never read its partition counts as behind since the mirror began on this broker.
            let seconds = status.lag_ms.map_or(self.since.elapsed().as_secs_f64(), |ms| ms as f64 / 1e3);
            let worst = sample(&mut all, LAG_SECONDS, &topic.name);
            *worst = worst.max(seconds);
        }
        *sample(&mut all, BYTES, "") = observed.copied_bytes.load(Relaxed) as f64;
        *sample(&mut all, SKIPPED, "") = observed.skipped_offsets.load(Relaxed) as f64;
        *sample(&mut all, OFFSETS_AGE, "") =
            observed.last_round.lock().copied_at.map_or(0.0, |at| at.elapsed().as_secs_f64());
        let Some(findings) = &*observed.findings.lock() else { return all };
        *sample(&mut all, SOURCE_UP, "") = f64::from(findings.source_error.is_none());
        *sample(&mut all, WARNINGS, "") = findings.all_warnings().count() as f64;
        for (id, (end, _)) in &findings.ends.offsets {
            if let Some((topic, stop)) =
                image.topic(id.topic_id).zip(image.mirrored(*id).and_then(|it| it.partition.stop_offset))
            {
                *sample(&mut all, LATE, &topic.name) += end.saturating_sub(stop).max(0) as f64;
            }
        }
        all
    }
}
