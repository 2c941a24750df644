//! A `read_committed` consumer that samples the end of one partition in every state of the mirror.

use super::Stage;
use crate::invariants::mirrors::ledger::{Ledger, contains};
use crate::invariants::transactions::isolation::AbortedFilter;
use crate::network::Site;
use crate::records::parse;
use crate::workload::consumer::{Isolation, request};
use crate::workload::session::{Target, sleep_ms};
use kafka_protocol::messages::fetch_response::PartitionData;
use ottla_types::{LeaderEpoch, Offset, ProducerId};
use rand::random_range;

pub async fn run(stage: Stage, site: Site, target: Target) {
    let mut session = stage.session(site);
    loop {
        sleep_ms(random_range(50..600)).await;
        let Some((leader, epoch)) = session.leader(&target).await else { continue };
        let position = (stage.sides(site, &target, |ledger, _| ledger.end()) - random_range(1..60)).max(0);
        let response = request(&leader, epoch, &target, position, Isolation::ReadCommitted, 0).await;
        let Some(response) = response.filter(|response| response.error_code == 0) else {
            session.forget_leader(&target);
            continue;
        };
        // A truncation may have replaced the markers that a former leader has applied.
        if stage
            .sides(site, &target, |it, _| it.superseded_from(LeaderEpoch(epoch)) < response.high_watermark)
        {
            continue;
        }
        let count = stage.sides(site, &target, |ledger, _| check(ledger, position, response));
        session.history.lock().consumed_records += count;
    }
}

/// Returns the number of records from `position` on.
fn check(ledger: &Ledger, position: Offset, response: PartitionData) -> u64 {
    let listed = response.aborted_transactions.unwrap_or_default().into_iter();
    let mut filter = AbortedFilter::new(listed.map(|it| (ProducerId(it.producer_id.0), it.first_offset)));
    let mut records = parse(response.records.unwrap_or_default());
    records.retain(|record| record.offset >= position);
    let transactions = ledger.transactions();
    for &record in &records {
        let is_committed = contains(&ledger.committed, &record);
        assert!(is_committed, "{} serves a record that is not committed: {record:?}", ledger.name);
        ledger.check_read(&transactions, record, filter.is_aborted(record));
    }
    records.len() as u64
}
