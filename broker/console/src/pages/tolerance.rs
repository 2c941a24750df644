//! The part of the brokers' page that shows what the loss of each zone, broker and disk would stop.

use crate::error::Result;
use crate::view::format::{capitalized, count};
use crate::view::{name, prose, table};
use maud::{Markup, html};
use ottla_admin::health::effects;
use ottla_client::Admin;
use ottla_client::tolerance::Tolerance;

const SHOWN_RISKS: usize = 30;

pub async fn losses(admin: &Admin) -> Result<Markup> {
    let tolerance = admin.tolerance().await?;
    let rows = html! {
        @for risk in tolerance.risks.iter().take(SHOWN_RISKS) { tr {
            td { (name(&capitalized(&risk.domain.to_string()))) }
            td.wrap { (name(&capitalized(&effects(risk)))) small { "Because " (risk.cause.explanation()) } }
            td.wrap { (prose(&capitalized(risk.cause.remedy()))) }
        } }
    };
    Ok(html! {
        @if !tolerance.risks.is_empty() { (table(&["Loss", "Effect", "Remedy"], rows)) }
        p.muted { (prose(&remainder(&tolerance))) }
    })
}

/// Describes the losses that the table does not list.
fn remainder(tolerance: &Tolerance) -> String {
    let hidden = tolerance.risks.len().saturating_sub(SHOWN_RISKS);
    if hidden > 0 {
        return format!("`ottla cluster health -o json` lists {}.", count(hidden, "more risk"));
    }
    let other = if tolerance.risks.is_empty() { "one" } else { "other" };
    if tolerance.zones.is_empty() {
        format!(
            "The loss of any {other} broker or disk would stop nothing. The zones are unknown, because no broker has a rack."
        )
    } else {
        format!("The loss of any {other} zone, broker or disk would stop nothing.")
    }
}
