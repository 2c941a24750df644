//! The list of consumer groups and queues, the frame of a group's pages, and its members.

pub mod delivery;
pub mod job_changes;
pub mod jobs;
pub mod lag;
mod queue;
pub mod reset;

use crate::error::Result;
use crate::params::url;
use crate::view::format::{count, number};
use crate::view::layout::Page;
use crate::view::list::{Column, List};
use crate::view::{
    Tone, amount_cell, badge, empty, form, group_link, name, notice, number_cell, table, tabs, topic_link,
};
use crate::visit::{Done, Visit};
use maud::{Markup, html};
use ottla_admin::amount::{Amount, Gap};
use ottla_admin::lag::of_listed;
use ottla_admin::queue::{DeleteError, change_settings, delete_group};
use ottla_admin::text;
use ottla_client::activity::{GroupActivity, Query};
use ottla_client::{ConfigEntry, ConfigResource, GroupDescription, GroupMember};
use ottla_types::share::TOPICS;
use ottla_types::{ErrorCode, OFFSETS_TOPIC};
use std::collections::{BTreeMap, BTreeSet};

const SHOWN_TOPICS: usize = 3;

pub const COLUMNS: [Column<GroupActivity>; 6] = [
    Column::Text("Group", |group| &group.id),
    Column::Text("Type", |group| kind(&group.kind)),
    Column::Text("State", |group| &group.state),
    Column::Plain("Topics"),
    Column::Number("Members", |group| Some(group.members as u64)),
    Column::Number("Lag", counted_lag),
];

/// Some groups that the user may describe.
pub struct Listed {
    /// By id.
    pub groups: Vec<GroupActivity>,
    /// Includes those that the brokers have left out.
    pub total: Amount,
}

/// The groups whose id, type or state contains `text`. With a `topic`, those that read it, each with only its lag
/// there. The page warns if the brokers leave something out.
pub async fn find(visit: &Visit, topic: Option<&str>, text: &str) -> Result<Listed> {
    let query = Query::MatchingGroups { topic: topic.map(str::to_owned), text: text.to_owned() };
    let ask = async |id| match visit.admin().activity(id, query.clone()).await {
        // A broker of 0.5.0 reports all its groups.
        Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => {
            visit.admin().activity(id, Query::Groups {}).await
        }
        answer => answer,
    };
    let (mut groups, mut left_out, mut unmeasured) = (Vec::new(), 0, 0);
    for answer in visit.ask_brokers(ask).await?.into_values() {
        groups.extend(answer.groups);
        left_out += answer.groups_left_out;
        unmeasured += answer.groups_unmeasured;
    }
    groups.sort_by(|a, b| a.id.cmp(&b.id));
    // Two brokers may list a group while its coordinator moves.
    groups.dedup_by(|a, b| a.id == b.id);
    if let Some(topic) = topic {
        groups.retain_mut(|group| {
            group.lags.retain(|(name, _)| name == topic);
            group.has_hidden_topics = false;
            !group.lags.is_empty()
        });
    }
    visit.omissions.borrow_mut().extend(omission(left_out, unmeasured));
    let has_all_coordinators = visit.check_coordinators(OFFSETS_TOPIC, "groups") && visit.missing.is_empty();
    let gap = (!has_all_coordinators).then_some(Gap::MissingCoordinator);
    Ok(Listed { total: Amount::of((groups.len() + left_out) as u64, gap), groups })
}

fn omission(left_out: usize, unmeasured: usize) -> Option<String> {
    let lacking = match (left_out, unmeasured) {
        (0, 0) => return None,
        (_, 0) => count(left_out, "group"),
        (0, _) => format!("the lag of {}", count(unmeasured, "group")),
        _ => format!("{}, and the lag of {} more", count(left_out, "group"), number(unmeasured)),
    };
    Some(format!(
        "This page is incomplete: to stay within the memory limit, it leaves out {lacking}. Filter the list of groups \
         to find one, and open it to see its lag."
    ))
}

/// The value by which groups are sorted.
pub fn counted_lag(group: &GroupActivity) -> Option<u64> {
    of_listed(group)?.lower_bound()
}

fn kind(kind: &str) -> &str {
    match kind {
        "share" => "Queue",
        "classic" => "Classic",
        "consumer" => "Consumer",
        other => other,
    }
}

fn state(state: &str) -> Markup {
    let tone = match state {
        "Stable" => Tone::Good,
        "Empty" | "Dead" => Tone::Neutral,
        _ => Tone::Warning,
    };
    badge(tone, state)
}

pub fn none(visit: &Visit) -> Markup {
    visit.none_anywhere("No groups yet", "A group appears when a consumer joins it.")
}

pub fn cells(group: &GroupActivity) -> Markup {
    html! {
        td { (group_link(&group.id)) } td { (kind(&group.kind)) } td { (state(&group.state)) }
        td {
            @for (index, (topic, _)) in group.lags.iter().take(SHOWN_TOPICS).enumerate() {
                @if index > 0 { ", " } (topic_link(topic))
            }
            @if group.lags.is_empty() {
                span.muted { @if group.has_hidden_topics { "Hidden" } @else { "No offsets" } }
            }
            @if group.lags.len() > SHOWN_TOPICS { " and " (group.lags.len() - SHOWN_TOPICS) " more" }
        }
        (number_cell(Some(group.members))) (amount_cell(of_listed(group)))
    }
}

pub fn short_table<'a>(groups: impl Iterator<Item = &'a GroupActivity>) -> Markup {
    table(
        &["Group", "State", "#Lag"],
        html! {
            @for group in groups {
                tr {
                    td { (group_link(&group.id)) }
                    td { (state(&group.state)) }
                    (amount_cell(of_listed(group)))
                }
            }
        },
    )
}

pub async fn list(visit: &Visit) -> Result<Page> {
    let list = List::new(visit, &COLUMNS, find(visit, None, visit.params.text("q")).await?.groups);
    Ok(Page::new(
        "Groups and queues",
        html! { (list.filter("Filter groups", html! {})) (list.table(none(visit), cells)) },
    )
    .live())
}

async fn describe(visit: &Visit) -> Result<GroupDescription> {
    let group = visit.admin().describe_group(visit.params.text("id")).await?;
    super::needs::look_up_group(visit, &group).await;
    Ok(group)
}

fn is_queue(group: &GroupDescription) -> bool {
    group.kind == "share"
}

fn page_url(visit: &Visit, page: &str) -> String {
    url(&format!("/groups/{page}"), &[("id", visit.params.text("id"))])
}

fn frame(visit: &Visit, group: &GroupDescription, body: Markup) -> Page {
    let pages = [("Lag", "show"), ("Members", "members")]
        .into_iter()
        .chain(is_queue(group).then_some(("Jobs", "jobs")));
    let body = html! {
        p.summary {
            (state(&group.state)) span { (kind(group.kind)) @if !is_queue(group) { " protocol" } }
            span { (count(group.members.len(), "member")) }
            span { "Coordinated by broker " (group.coordinator) }
        }
        (tabs(
            "Group",
            &Vec::from_iter(pages.map(|(title, page)| (
                title,
                page_url(visit, page),
                visit.path.ends_with(page),
            ))),
        ))
        (body)
    };
    let actions = html! {
        (form::link(visit, "Reset offsets", &page_url(visit, "reset")))
        (form::link(visit, "Delete", &page_url(visit, "delete")))
    };
    Page::new(&group.id, body).under("Groups and queues", "/groups").with_actions(actions)
}

pub async fn members(visit: &Visit) -> Result<Page> {
    const COLUMNS: [Column<GroupMember>; 3] = [
        Column::Text("Client", |it| &it.client_id),
        Column::Text("Host", |it| &it.host),
        Column::Plain("Partitions"),
    ];
    let group = describe(visit).await?;
    let visible = lag::visible_topics(visit, &group).await?;
    let none = empty(
        "No members",
        "Start a consumer with this group id. Its offsets can be reset while it has none.",
    );
    let body = List::new(visit, &COLUMNS, group.members.clone()).table(none, |member| {
        let assigned = Vec::from_iter(
            member.assignment.iter().filter(|at| visible.contains(&at.topic)).collect::<BTreeSet<_>>(),
        );
        html! {
            td {
                (name(&member.client_id)) small { (name(member.instance_id.as_ref().unwrap_or(&member.id))) }
            }
            td { (member.host.trim_start_matches('/')) }
            td.wrap { @for run in assigned.chunk_by(
                |a,
                b| a.topic == b.topic,
            ) { @if let Some(first) = run.first() {
                div {
                    (topic_link(&first.topic)) " "
                    (text::ids(&Vec::from_iter(run.iter().map(|at| at.partition))))
                }
            } } }
        }
    });
    Ok(frame(visit, &group, body).live())
}

fn members_warning(group: &GroupDescription) -> Markup {
    html! {
        @if !group.members.is_empty() {
            (notice(
                Tone::Warning,
                &format!("The group has {}. Stop its consumers first.", count(group.members.len(), "member")),
            ))
        }
    }
}

/// The buttons of a change that a group with members would refuse.
fn unless_in_use(group: &GroupDescription, label: &str, back: &str) -> Markup {
    html! { @if group.members.is_empty() { (form::destroy(label, back)) } @else { a.button href=(back) { "Back" } } }
}

/// The settings of a declared queue. Any other group has none.
async fn declaration(visit: &Visit, group: &GroupDescription) -> Result<BTreeMap<String, String>> {
    let status = if is_queue(group) { visit.admin().queue_status(&group.id).await? } else { None };
    if status.is_none_or(|status| status.topics.is_empty()) {
        return Ok(BTreeMap::new());
    }
    let entries = visit.admin().describe_configs(&ConfigResource::group(&group.id), None, false).await?;
    Ok(entries.into_iter().filter(ConfigEntry::is_set).filter_map(|it| Some((it.key, it.value?))).collect())
}

pub async fn delete_form(visit: &Visit) -> Result<Page> {
    let (group, back) = (describe(visit).await?, page_url(visit, "show"));
    let offsets = ottla_admin::reset::current(visit.admin(), &group.id, is_queue(&group)).await?;
    let effect = format!(
        "This deletes the group and its position in {}. Consumers that return will skip or repeat records.",
        count(offsets.len(), "partition")
    );
    let is_declared = !declaration(visit, &group).await?.is_empty();
    let body = form::change(
        &visit.url(&[]),
        html! {
            (notice(Tone::Bad, &effect)) (members_warning(&group))
            @if is_declared {
                p { "The queue's settings are deleted too. Its topics stay, but no longer keep its unfinished jobs." }
                p.muted { (delivery::RESTORED) }
            }
        },
        unless_in_use(&group, "Delete", &back),
    );
    Ok(Page::new("Delete the group", body).under(&group.id, &back))
}

pub async fn delete(visit: &Visit) -> Result<Done> {
    let group = describe(visit).await?;
    match declaration(visit, &group).await? {
        settings if settings.is_empty() => visit.admin().delete_group(&group.id).await?,
        settings => {
            let topics = settings.get(TOPICS).map(String::as_str);
            delete_group(visit.admin(), &group.id, topics).await.map_err(DeleteError::into_cause)?;
            change_settings(visit.admin(), &group.id, settings.into_keys().map(|key| (key, None)), false)
                .await?;
        }
    }
    Ok(Done::new("/groups", "Deleted the group."))
}
