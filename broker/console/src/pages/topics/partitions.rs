//! A picture of a topic's replicas over brokers and racks, beside the size of each partition.

use super::Topic;
use crate::error::Result;
use crate::view::format::or_dash;
use crate::view::layout::Page;
use crate::view::list::List;
use crate::visit::Visit;
use maud::{Markup, html};
use ottla_admin::text;
use ottla_client::{Isolation, OffsetSpec, PartitionDescription};
use ottla_types::TopicPartition;
use std::collections::{BTreeMap, BTreeSet};

/// The class, the sign and the meaning of a replica.
type Role = (&'static str, &'static str, &'static str);

const LEADER: Role = ("leader", "L", "Leader");
const IN_SYNC: Role = ("follower", "F", "In-sync follower");
const BEHIND: Role = ("behind", "!", "Catching up");
const OFFLINE: Role = ("offline", "×", "Offline");

fn role(partition: &PartitionDescription, broker: i32) -> Option<Role> {
    let roles = [
        (&partition.offline[..], OFFLINE),
        (&[partition.leader], LEADER),
        (&partition.isr, IN_SYNC),
        (&partition.replicas, BEHIND),
    ];
    roles.into_iter().find(|(brokers, _)| brokers.contains(&broker)).map(|(_, role)| role)
}

fn replica((class, sign, meaning): Role) -> Markup {
    html! { span.replica.(class) role="img" title=(meaning) aria-label=(meaning) { (sign) } }
}

pub async fn page(visit: &Visit, name: &str) -> Result<Page> {
    let (topic, admin) = (Topic::read(visit, name).await?, visit.admin());
    let list = List::new(visit, &[], topic.description.partitions.clone());
    let mut racks: BTreeMap<_, _> =
        list.rows.iter().flat_map(|it| &it.replicas).map(|id| (*id, Some("Fenced".to_owned()))).collect();
    let live = admin.describe_cluster().await?.brokers;
    let has_racks = live.iter().any(|it| it.rack.is_some());
    racks.extend(live.into_iter().map(|it| (it.id, it.rack)));
    let brokers = Vec::from_iter(
        racks.into_iter().map(|(id, rack)| (rack.filter(|_| has_racks), id)).collect::<BTreeSet<_>>(),
    );
    let reachable = list.rows.iter().filter(|it| !visit.missing.contains(it.leader));
    let shown: Vec<_> = reachable.map(|it| TopicPartition::new(name, it.index)).collect();
    let find = |spec| admin.offsets_of(&shown, spec, Isolation::ReadUncommitted);
    let offsets: [_; 2] = tokio::join!(find(OffsetSpec::Earliest), find(OffsetSpec::Latest)).into();
    let picture = html! {
        div.table { table.replicas {
            thead {
                @if has_racks {
                    tr {
                        th scope="row" { "Rack" }
                        @for rack in brokers.chunk_by(|a, b| a.0 == b.0) {
                            th.place colspan=(rack.len()) scope="colgroup" {
                                (or_dash(rack.first().and_then(|it| it.0.as_ref())))
                            }
                        }
                        td colspan="3" {}
                    }
                }
                tr {
                    th scope="col" { "Partition" }
                    @for (_, id) in &brokers {
                        th.place scope="col" { a href={ "/brokers/" (id) } { "Broker " (id) } }
                    }
                    @for title in ["First offset", "End offset", "On disk"] { th.number scope="col" { (title) } }
                }
            }
            tbody { @for partition in &list.rows { tr {
                td {
                    a href={ "/topics/" (name) "?partition=" (partition.index) } {
                        "Partition " (partition.index)
                    }
                }
                @for (_, id) in &brokers {
                    td.place { @if let Some(role) = role(partition, *id) { (replica(role)) } }
                }
                @for found in &offsets {
                    td.number {
                        (or_dash(
                            found.get(&TopicPartition::new(name, partition.index)).and_then(|it| it.ok())
                        ))
                    }
                }
                td.number {
                    (or_dash(topic.activity.partition_bytes.get(&partition.index).copied().map(text::bytes)))
                }
            } } }
        } }
        p.summary {
            @for role in [LEADER, IN_SYNC, BEHIND, OFFLINE] { span { (replica(role)) " " (role.2) } }
        }
        @if let Some(tiers) = &topic.tiers { (tiers.section(&list.rows)) }
    };
    Ok(topic.frame(visit, list.paged(html! {}, picture)).live())
}
