//! Pages of a sorted list.
//!
//! A page begins at a key, a name or an ID, and not at a position. So a change of the earlier rows
//! makes the next page neither skip nor repeat one.

use bytes::Bytes;
use maud::{Markup, html};

use crate::form::Form;
use crate::link::{self, KEY_BYTES_MAX};

/// The page that a URL selects.
pub(crate) struct Pager {
    /// The query field that holds `from`.
    field: &'static str,
    /// The start of the page, which need not be in the list. Empty for the first page.
    pub(crate) from: Bytes,
}

/// The rows of a page.
pub(crate) struct Page<'a, T> {
    pub(crate) rows: &'a [T],
    /// The first row of the next page.
    pub(crate) next: Option<&'a T>,
}

impl<'a, T> Page<'a, T> {
    /// The first `count` of `rows`.
    pub(crate) fn first(rows: &'a [T], count: usize) -> Self {
        Self { rows: &rows[..rows.len().min(count)], next: rows.get(count) }
    }
}

impl Pager {
    pub(crate) fn new(query: Form<'_>, field: &'static str) -> Self {
        Self { field, from: query.bytes(field).unwrap_or_default() }
    }

    /// This page of a whole list, which is sorted by `name`.
    pub(crate) fn page<'a, T>(
        &self,
        all: &'a [T],
        count: usize,
        name: fn(&T) -> &Bytes,
    ) -> Page<'a, T> {
        Page::first(&all[all.partition_point(|row| *name(row) < self.from)..], count)
    }

    /// The URL of this page. `base` is a URL of the list.
    pub(crate) fn url(&self, base: &str) -> String {
        link::with_field(base, self.field, &self.from)
    }

    /// The links to the first page, and to the one that begins at `next`.
    pub(crate) fn links(&self, base: &str, next: Option<&[u8]>) -> Markup {
        html! {
            @if !self.from.is_empty() || next.is_some() {
                footer {
                    @if !self.from.is_empty() { a.button href=(base) { "First page" } }
                    @if let Some(next) = next {
                        @let url = link::with_field(base, self.field, &cursor(&self.from, next));
                        a.button rel="next" href=(url) { "Next page" }
                    }
                }
            }
        }
    }
}

/// The start of the next page, short enough for a link. If a whole page of keys has the same
/// beginning of that length, the rest of such keys is skipped.
fn cursor(from: &[u8], next: &[u8]) -> Vec<u8> {
    let cut = &next[..next.len().min(KEY_BYTES_MAX)];
    if cut == next || cut > from { cut.to_vec() } else { [cut, b"\xff\xff"].concat() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_keeps_its_rows_when_earlier_ones_are_removed() {
        let pager = Pager::new(Form(b"from=c"), "from");
        for (all, rows, next) in
            [("abcde", "cd", Some("e")), ("bcde", "cd", Some("e")), ("abde", "de", None)]
        {
            let all = Vec::from_iter(all.bytes().map(|name| Bytes::from(vec![name])));
            let page = pager.page(&all, 2, |name| name);
            assert_eq!(page.rows.concat(), rows.as_bytes());
            assert_eq!(page.next.cloned(), next.map(Bytes::from));
        }
    }

    #[test]
    fn paging_advances_past_keys_that_do_not_fit_into_a_link() {
        assert_eq!(cursor(b"a", b"b"), b"b");
        // Negative lease IDs come first.
        assert_eq!(cursor(b"ffffffffffffffff", b"1"), b"1");
        let long = vec![b'k'; 1_000_000];
        let second = cursor(b"", &long);
        assert!(second.len() == KEY_BYTES_MAX && second < long);
        assert!(cursor(&second, &long) > long);
    }
}
