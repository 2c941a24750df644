//! Previews a reset of a group's offsets, and applies exactly the offsets that were shown.

use super::{describe, is_queue, members_warning, page_url, unless_in_use};
use crate::error::{Error, Result};
use crate::view::format::{count, or_dash, timestamp};
use crate::view::layout::Page;
use crate::view::{Tone, form, name, notice, number_cell, table};
use crate::visit::{Done, Visit, describe_topic};
use maud::{Markup, html};
use ottla_admin::reset::{self, Offsets, Target};
use ottla_client::Isolation;
use ottla_types::TopicPartition;
use std::collections::BTreeMap;
use std::ops::Range;

const TARGETS: [(&str, &str); 5] = [
    ("earliest", "The beginning"),
    ("latest", "The end"),
    ("time", "A time"),
    ("offset", "An offset"),
    ("shift", "A shift by records"),
];

/// The topic, the partition, and the offsets before and after.
type Step = (String, i32, Option<i64>, i64);

struct Plan {
    target: Target,
    steps: Vec<Step>,
    /// The records of the partitions without an offset. Where the group would have begun there is its client's choice.
    uncommitted: BTreeMap<TopicPartition, Range<i64>>,
}

pub async fn reset_form(visit: &Visit) -> Result<Page> {
    let (group, params, back) = (describe(visit).await?, &visit.params, page_url(visit, "show"));
    let current = reset::current(visit.admin(), &group.id, is_queue(&group)).await?;
    let field = |label, name, hint| form::input(label, name, params.text(name), hint);
    let fields = html! {
        (members_warning(&group))
        div.pair { (field("Topic", "topic", "All with offsets")) (field("Partition", "partition", "All")) }
        div.pair {
            (form::select("Reset to", "to", params.text("to"), TARGETS))
            div data-when="to=time" { (field("Time (UTC) or age", "time", "2026-11-22 20:15, or 30m")) }
            div data-when="to=offset" { (field("Offset", "offset", "0")) }
            div data-when="to=shift" { (field("Records", "shift", "-100 reads the last 100 again")) }
        }
    };
    let body = html! {
        (form::preview(params, &["id"], fields, "Preview"))
        @if params.has("preview") { @match plan(visit, &group.id, &current).await {
            Ok(plan) => (form::change(
                &page_url(visit, "reset"),
                effect(&plan, is_queue(&group)),
                unless_in_use(&group, "Reset offsets", &back),
            )),
            Err(error) => (notice(Tone::Bad, &error.message)),
        } }
    };
    Ok(Page::new("Reset offsets", body).under(&group.id, &back))
}

async fn plan(visit: &Visit, group: &str, current: &Offsets) -> Result<Plan> {
    let params = &visit.params;
    let target = match params.text("to") {
        "earliest" => Target::Earliest,
        "latest" => Target::Latest,
        "time" => Target::Time(params.time_ms("time")?),
        "offset" => Target::Offset(params.required("offset")?),
        "shift" => Target::Shift(params.required("shift")?),
        _ => return Err(params.invalid("to")),
    };
    let partitions: Vec<_> = match params.optional::<String>("topic")? {
        Some(topic) => describe_topic(visit.admin(), &topic)
            .await?
            .partitions
            .iter()
            .map(|it| TopicPartition::new(&topic, it.index))
            .collect(),
        None => reset::all_partitions(visit.admin(), group, current, target).await?,
    };
    let index = params.optional::<i32>("partition")?;
    let wanted: Vec<_> = partitions
        .into_iter()
        .filter(|at| index.is_none_or(|it| it == at.partition))
        .map(|at| (at, target))
        .collect();
    if wanted.is_empty() {
        return Err(Error::invalid(
            "This selects no partition. Name a topic, and one of its partitions or none.",
        ));
    }
    let planned = reset::plan(visit.admin(), wanted, current).await?;
    let uncommitted: Vec<_> = planned.keys().filter(|at| !current.contains_key(at)).cloned().collect();
    let uncommitted = visit.admin().log_ranges(&uncommitted, Isolation::ReadUncommitted).await?;
    let steps = planned
        .into_iter()
        .map(|(at, after)| (at.topic.clone(), at.partition, current.get(&at).copied(), after));
    Ok(Plan { target, steps: steps.collect(), uncommitted })
}

fn effect(Plan { target, steps, uncommitted }: &Plan, is_queue: bool) -> Markup {
    let parts = steps.iter().filter_map(|(topic, partition, _, after)| {
        let log = uncommitted.get(&TopicPartition::new(topic, *partition))?;
        Some([log.end - after, after - log.start].map(|records| i128::from(records.max(0))))
    });
    let [ahead, behind] = parts.fold([0, 0], |[a, b], [c, d]| [a + c, b + d]);
    let shift = |(_, _, before, after): &Step| before.map(|before| i128::from(*after) - i128::from(before));
    let [repeated, skipped] =
        [-1, 1].map(|sign| steps.iter().filter_map(shift).map(|it| (it * sign).max(0)).sum::<i128>());
    html! {
        p {
            @if let Target::Time(time_ms) = target { "The target is " b { (timestamp(*time_ms)) " UTC" } ". " }
            "The group will read "
            b { (count(repeated, "record")) }
            " again, and skip "
            b { (count(skipped, "record")) }
            "."
            @if !uncommitted.is_empty() {
                " In " (count(uncommitted.len(), "partition")) " without an offset, it will also read "
                b { (count(ahead, "record")) } ", and skip " b { (count(behind, "record")) } "."
            }
            @if is_queue { " It forgets what it has acknowledged in these partitions." }
        }
        (table(&["Topic", "#Partition", "#Now", "#After", "#Change"], html! {
            @for step in steps {
                tr {
                    td { (name(&step.0)) }
                    td.number { (step.1) }
                    td.number { (or_dash(step.2)) }
                    td.number { (step.3) }
                    (number_cell(shift(step)))
                }
            }
        }))
        p.muted {
            "A target outside a partition becomes its first or its end offset. Deleted records count as \
             skipped."
        }
        input type="hidden" name="plan" value=(serde_json::json!(steps));
    }
}

pub async fn reset(visit: &Visit) -> Result<Done> {
    let (group, mut planned) = (describe(visit).await?, Offsets::new());
    if !group.members.is_empty() {
        return Err(Error::conflict("The group has members. Stop its consumers, and preview again."));
    }
    let steps = serde_json::from_str::<Vec<Step>>(visit.params.text("plan"))
        .ok()
        .filter(|all| all.iter().all(|step| step.3 >= 0));
    let current = reset::current(visit.admin(), &group.id, is_queue(&group)).await?;
    for (topic, partition, before, after) in steps.ok_or_else(|| visit.params.invalid("plan"))? {
        let at = TopicPartition::new(topic, partition);
        if current.get(&at).copied() != before {
            return Err(Error::conflict(format!(
                "The offset in {at} has changed since the preview. Preview again."
            )));
        }
        planned.insert(at, after);
    }
    reset::apply(visit.admin(), &group.id, is_queue(&group), &current, &planned).await?;
    Ok(Done::new(
        page_url(visit, "show"),
        format!("Reset the offsets of {}.", count(planned.len(), "partition")),
    ))
}
