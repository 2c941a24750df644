//! Request counts, sizes, latencies and errors per API.

use ottla_runtime::PerShard;
use parking_lot::Mutex;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use ottla_protocol::ApiKey;
use ottla_types::ErrorCode;

use super::exposition::Exposition;
use super::histogram::DurationHistogram;
use crate::network::RequestDone;

/// API keys with metrics; Kafka's keys end at 92.
const APIS: usize = 128;
/// The number of distinct version labels. Higher versions share the last one.
const VERSIONS: usize = 24;
/// The number of distinct error codes, starting at -1. Higher codes share the last one.
const ERRORS: usize = 192;

const STAGES: [&str; 6] = ["queue", "local", "remote", "response_queue", "send", "total"];

/// The metrics of all APIs. Each entry is allocated on the API's first request.
#[derive(Debug)]
pub(super) struct RequestMetrics {
    apis: [OnceLock<Box<ApiMetrics>>; APIS],
}

#[derive(Debug, Default)]
struct ApiMetrics {
    completed: PerShard<Mutex<Completed>>,
    errors: OnceLock<Box<[AtomicU64; ERRORS]>>,
}

#[derive(Debug, Default)]
struct Completed {
    versions: [u64; VERSIONS],
    request_bytes: u64,
    response_bytes: u64,
    stages: [DurationHistogram; STAGES.len()],
}

impl Default for RequestMetrics {
    fn default() -> Self {
        Self { apis: [const { OnceLock::new() }; APIS] }
    }
}

impl ApiMetrics {
    fn total(&self) -> Completed {
        let mut total = Completed::default();
        for shard in self.completed.iter() {
            let shard = shard.lock();
            total.versions.iter_mut().zip(shard.versions).for_each(|(sum, count)| *sum += count);
            total.request_bytes += shard.request_bytes;
            total.response_bytes += shard.response_bytes;
            total.stages.iter_mut().zip(&shard.stages).for_each(|(sum, times)| sum.add(times));
        }
        total
    }
}

impl RequestMetrics {
    pub(super) fn done(&self, done: &RequestDone) {
        let Some(api) = self.api(done.api_key) else { return };
        let version = usize::try_from(done.api_version).unwrap_or(0).min(VERSIONS - 1);
        let mut completed = api.completed.local().lock();
        completed.versions[version] += 1;
        completed.request_bytes += done.request_bytes;
        completed.response_bytes += done.response_bytes;
        let times = [done.queue, done.local, done.remote, done.response_queue, done.send, done.total];
        for (stage, time) in completed.stages.iter_mut().zip(times) {
            stage.observe(time);
        }
    }

    pub(super) fn total_times(&self, key: ApiKey) -> Option<super::BucketCounts> {
        Some(self.apis.get(key as usize)?.get()?.total().stages.last()?.counts())
    }

    pub(super) fn error(&self, api_key: i16, code: ErrorCode) {
        let Some(api) = self.api(api_key) else { return };
        let errors = api.errors.get_or_init(|| Box::new([const { AtomicU64::new(0) }; ERRORS]));
        let index = usize::try_from(i32::from(code.code()) + 1).unwrap_or(0).min(ERRORS - 1);
        errors[index].fetch_add(1, Relaxed);
    }

    pub(super) fn write(&self, out: &mut Exposition) {
        self.write_requests(out);
        self.write_bytes(out, "ottla_request_bytes_total", "Request bytes received.", |api| {
            api.request_bytes
        });
        self.write_bytes(out, "ottla_response_bytes_total", "Response bytes sent.", |api| api.response_bytes);
        self.write_errors(out);
        const TIMES: &str = "ottla_request_duration_seconds";
        out.family(TIMES, "histogram", "Request latency by stage; total is the sum of all stages.");
        for (name, api) in self.used() {
            for (stage, times) in STAGES.iter().zip(&api.total().stages) {
                times.write(out, TIMES, &[("api", name), ("stage", stage)]);
            }
        }
    }

    fn write_requests(&self, out: &mut Exposition) {
        const NAME: &str = "ottla_requests_total";
        out.family(NAME, "counter", "Requests completed.");
        for (api, metrics) in self.used() {
            for (version, count) in metrics.total().versions.into_iter().enumerate() {
                if count > 0 {
                    out.sample(NAME, &[("api", api), ("version", &version.to_string())], count);
                }
            }
        }
    }

    fn write_bytes(&self, out: &mut Exposition, name: &str, help: &str, counter: fn(&Completed) -> u64) {
        out.family(name, "counter", help);
        for (api, metrics) in self.used() {
            out.sample(name, &[("api", api)], counter(&metrics.total()));
        }
    }

    fn write_errors(&self, out: &mut Exposition) {
        const NAME: &str = "ottla_request_errors_total";
        out.family(NAME, "counter", "Error codes in responses.");
        for (api, metrics) in self.used() {
            let Some(errors) = metrics.errors.get() else { continue };
            for (index, count) in errors.iter().enumerate() {
                let count = count.load(Relaxed);
                if count > 0 {
                    let error = ErrorCode::from_code(index as i16 - 1).to_string();
                    out.sample(NAME, &[("api", api), ("error", &error)], count);
                }
            }
        }
    }

    fn api(&self, api_key: i16) -> Option<&ApiMetrics> {
        let slot = self.apis.get(usize::try_from(api_key).ok()?)?;
        Some(slot.get_or_init(Box::default))
    }

    fn used(&self) -> impl Iterator<Item = (&'static str, &ApiMetrics)> {
        self.apis.iter().enumerate().filter_map(|(key, slot)| {
            let name = ApiKey::from_code(key as i16).map_or("Unknown", ApiKey::name);
            Some((name, &**slot.get()?))
        })
    }
}
