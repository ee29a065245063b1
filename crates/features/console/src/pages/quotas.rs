//! The Overview's table of the fullest quotas.

use maud::{Markup, html};
use proto::oxetcd::v1::{QuotaUse, Quotas};

use crate::widgets::table::{Cell, table};

const ROWS_MAX: usize = 20;

pub(super) fn card(own: &Quotas, facts: &doctor::Facts) -> Markup {
    let mut quotas = own.clone();
    quotas
        .take_highest_rates(facts.members.iter().filter_map(|it| it.self_check()?.quotas.as_ref()));

    let notes = doctor::quota_notes(&quotas, ROWS_MAX);
    html! {
        section.card #quotas {
            header { h2 { "Quotas" } }
            (table(quotas.prefixes.iter().take(ROWS_MAX).map(row)))
            @if !notes.is_empty() { div.body { p.muted { (notes.join(" ")) } } }
        }
    }
}

fn row(quota: &QuotaUse) -> Vec<Cell> {
    let [prefix_heading, headings @ ..] = doctor::QUOTA_COLUMNS;
    let [prefix, figures @ ..] = doctor::quota_cells(quota);

    let mut cells = vec![Cell::wide(prefix_heading, html! { code { (prefix) } })];
    cells.extend(headings.into_iter().zip(figures).map(|(name, text)| Cell::number(name, text)));
    cells
}
