//! Tables with more columns than a phone can show side by side.
//!
//! Each cell carries its heading. On a narrow screen, the style sheet shows a row as a block of
//! labelled cells, so that nothing has to be scrolled sideways.

use maud::{Markup, Render, html};

pub(crate) struct Cell {
    heading: &'static str,
    /// The style class of the column.
    class: &'static str,
    content: Markup,
}

impl Cell {
    /// The column that takes the remaining width.
    pub(crate) fn wide(heading: &'static str, content: impl Render) -> Self {
        Self { heading, class: "wide", content: content.render() }
    }

    /// A name that may need several lines.
    pub(crate) fn name(heading: &'static str, content: impl Render) -> Self {
        Self { heading, class: "name", content: content.render() }
    }

    /// A few words on one line.
    pub(crate) fn text(heading: &'static str, content: impl Render) -> Self {
        Self { heading, class: "short", content: content.render() }
    }

    pub(crate) fn number(heading: &'static str, content: impl Render) -> Self {
        Self { heading, class: "number", content: content.render() }
    }

    /// A bar beside a number. A narrow screen leaves it out.
    pub(crate) fn meter(part: f64, whole: f64) -> Self {
        Self { heading: "", class: "share", content: super::meter(part, whole) }
    }
}

/// All rows have the same columns.
pub(crate) fn table(rows: impl IntoIterator<Item = Vec<Cell>>) -> Markup {
    table_with_current(rows, None)
}

/// Highlights the row at the position `current`.
pub(crate) fn table_with_current(
    rows: impl IntoIterator<Item = Vec<Cell>>,
    current: Option<usize>,
) -> Markup {
    let rows = Vec::from_iter(rows);
    html! {
        table.records {
            thead {
                tr {
                    @for cell in rows.first().into_iter().flatten() {
                        @if cell.heading.is_empty() { td class=(cell.class) {} }
                        @else { th class=(cell.class) { (cell.heading) } }
                    }
                }
            }
            tbody {
                @for (position, cells) in rows.iter().enumerate() {
                    tr aria-current=[(current == Some(position)).then_some("true")] {
                        @for cell in cells {
                            td data-heading=(cell.heading) class=(cell.class) { (cell.content) }
                        }
                    }
                }
            }
        }
    }
}
