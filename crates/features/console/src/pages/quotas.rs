//! The Overview's table of the fullest quotas.

use maud::{Markup, html};
use proto::oxetcd::v1::Quotas;

const ROWS_MAX: usize = 20;

pub(super) fn table(quotas: &Quotas) -> Markup {
    let [first, others @ ..] = doctor::QUOTA_COLUMNS;
    let notes = doctor::quota_notes(quotas, ROWS_MAX);
    html! {
        section.card {
            header { h2 { "Quotas" } }
            table #quotas {
                thead { tr { th.wide { (first) } @for name in others { th.number { (name) } } } }
                tbody {
                    @for cells in quotas.prefixes.iter().take(ROWS_MAX).map(doctor::quota_cells) {
                        tr {
                            td { code { (cells[0]) } }
                            @for cell in &cells[1..] { td.number { (cell) } }
                        }
                    }
                }
            }
            @if !notes.is_empty() { div.body { p.muted { (notes.join(" ")) } } }
        }
    }
}
