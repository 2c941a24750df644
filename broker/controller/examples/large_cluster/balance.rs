//! A balancer whose cluster is uneven: a tenth of the partitions have nine tenths of the traffic.

use ottla_controller::balance::{Balancer, Call, Report, Traffic, View, Volumes};
use ottla_types::random::mix;

/// A third of the brokers lead all busy partitions.
pub fn with_reports(view: View<'_>) -> Balancer {
    let mut balancer = Balancer::default();
    for &broker in view.image.brokers().keys() {
        let led = view
            .image
            .partitions_of(broker)
            .filter(|key| view.image.partition(*key).is_some_and(|it| it.leader == broker));
        let rates = Vec::from_iter(led.zip(0..).map(|(key, index)| {
            let is_busy = broker.0 < 33 && index % 10 < 3;
            (key, (500 + mix(index) % 1_000) * if is_busy { 81 } else { 1 })
        }));
        let traffic = |rate| Traffic { produced: rate, read_from_leader: rate, ..Traffic::default() };
        let report = Report {
            broker,
            weight: 100,
            volumes: Some(Volumes { total_bytes: 10 << 40, free_bytes: 8 << 40 }),
            sizes: rates.iter().map(|&(key, rate)| (key, rate * 20_000)).collect(),
            traffic: Some(rates.iter().map(|&(key, rate)| (key, traffic(rate))).collect()),
            histories: Vec::new(),
        };
        balancer.handle(view, Call::Report(report)).expect("a report is never refused");
    }
    balancer
}
