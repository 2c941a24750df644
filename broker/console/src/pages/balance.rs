//! The controller's proposals, and their approval.

use crate::error::Result;
use crate::view::format::{capitalized, count, rate};
use crate::view::layout::Page;
use crate::view::{Tone, empty, form, notice, section, table, topic_link};
use crate::visit::{Done, Visit};
use maud::{Markup, html};
use ottla_admin::{balance, text};
use ottla_client::MoveLimits;
use ottla_client::balance::{Approval, Goal, Proposal, Status};

const SHOWN_MOVES: usize = 200;
const GOALS: [Goal; 3] = [Goal::Load, Goal::Leaders, Goal::Size];

/// The section on the page of the brokers.
pub fn overview(status: &Status) -> Markup {
    html! {
        p { (capitalized(&status.message)) "." }
        @if let Some(summary) = &status.suggestion {
            p { a href={ "/balance?proposal=" (summary.number) } { (balance::summary(summary)) } }
        }
        div.buttons { @for goal in GOALS.map(Goal::as_str) { a.button href={ "/balance?by=" (goal) } { "Propose by " (goal) } } }
    }
}

/// This page does not refresh itself, so that the button approves what the user has read.
pub async fn page(visit: &Visit) -> Result<Page> {
    let admin = visit.controller_admin().await?;
    let answer = match visit.params.optional("proposal")? {
        Some(number) => admin.proposal(number).await?,
        None => {
            let goal = GOALS.into_iter().find(|goal| ["", goal.as_str()].contains(&visit.params.text("by")));
            admin.propose(goal.ok_or_else(|| visit.params.invalid("by"))?).await?
        }
    };
    let body = match answer {
        Ok(proposal) => details(visit, &proposal),
        Err(reason) => empty("There is no proposal", &format!("{}.", capitalized(&reason))),
    };
    Ok(Page::new("Balance", body).under("Brokers", "/brokers"))
}

fn details(visit: &Visit, Proposal { summary, brokers, moves, obstacle }: &Proposal) -> Markup {
    let unlisted = summary.partitions.saturating_sub(moves.len().min(SHOWN_MOVES));
    let action = format!("/balance/approve?proposal={}", summary.number);
    let sentence = html! { p { (balance::summary(summary)) } };
    html! {
        @if summary.partitions > 0 && form::is_offered(visit, &action) {
            (form::change(&action, sentence, form::submit("Approve", "/brokers")))
        } @else { (sentence) }
        @if let Some(obstacle) = obstacle { (notice(Tone::Warning, &format!("{}.", capitalized(&obstacle.to_string())))) }
        (table(&["Broker", "#Traffic", "#Traffic after", "#Size", "#Size after"], html! { @for broker in brokers { tr {
            td { "Broker " (broker.id) }
            td.number { (rate(broker.bytes_per_second.before)) }
            td.number { (rate(broker.bytes_per_second.after)) }
            td.number { (text::bytes(broker.bytes.before)) }
            td.number { (text::bytes(broker.bytes.after)) }
        } } }))
        @if !moves.is_empty() {
            (section("Moves", table(&["Topic", "#Partition", "From", "To", "#Copies", "Reason"], html! {
                @for proposed in moves.iter().take(SHOWN_MOVES) { tr {
                    td { (topic_link(&proposed.topic)) }
                    td.number { (proposed.partition) }
                    td { (text::ids(&proposed.replicas.before)) }
                    td { (text::ids(&proposed.replicas.after)) }
                    td.number { (text::bytes(proposed.bytes)) }
                    td { (capitalized(&balance::reason(summary.goal, proposed))) }
                } }
            })))
        }
        @if unlisted > 0 { p.muted { "The proposal has " (count(unlisted, "more move")) "." } }
    }
}

pub async fn approve(visit: &Visit) -> Result<Done> {
    let approval = Approval::new(visit.params.required("proposal")?, MoveLimits::default());
    let plan = visit.admin().approve(approval).await?;
    Ok(Done::new(
        "/brokers",
        format!("Started {} of {}.", plan.total - plan.skipped, count(plan.total, "move")),
    ))
}
