//! Reads a range in pages of bounded size, all at the revision of the first page.
//!
//! Pages are ordinary `Range` requests, so they work with every server version. They are large,
//! because Go etcd counts the rest of the range for each of them.
//!
//! Invariant: the pages' keys, in order, are those of a single response to the same request. The
//! first page has that response's header and `count`, and the last page has its `more`.

use prost::Message;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use proto::mvccpb::KeyValue;

use crate::client::Client;
use crate::error::Error;

/// The largest page that is accepted, unless it has a single key. Pages aim for half of this.
const PAGE_BYTES_MAX: usize = 48 << 20;

/// The number of keys in the first page, when their size is still unknown.
const FIRST_PAGE_KEYS: i64 = 1000;

/// The factor by which the number of keys may grow from one page to the next.
const GROWTH_MAX: i64 = 16;

/// A range that is read in pages at one revision, from [`Get::pages`](crate::Get::pages).
///
/// A page has about 24 MiB, or half of the client's [limit](Client::with_response_limit) if that is
/// less. The first page has the range's revision and `count`.
#[derive(Debug)]
#[must_use = "pages are read only by `next`"]
pub struct Pages {
    client: Client,
    cursor: Cursor,
}

#[derive(Debug)]
struct Cursor {
    /// The part of the range that has not been read; `None` after the last page.
    rest: Option<RangeRequest>,
    /// The number of keys to request next; `None` if the range is read in one response.
    page_keys: Option<i64>,
}

impl Pages {
    /// Reads a range in pages if it is ordered by key. No request can resume another order.
    pub fn new(client: Client, request: RangeRequest) -> Self {
        Self { client, cursor: Cursor::new(request) }
    }

    /// Reads a range as a single page.
    pub fn single(client: Client, request: RangeRequest) -> Self {
        Self { client, cursor: Cursor { rest: Some(request), page_keys: None } }
    }

    /// Returns the next page, or `None` after the last. There is at least one page.
    ///
    /// Cancel safe: the next call reads the same page, as it does after an error.
    ///
    /// # Errors
    /// If a request fails, for example because the revision has been compacted meanwhile.
    pub async fn next(&mut self) -> Result<Option<RangeResponse>, Error> {
        let Self { client, cursor } = self;
        let bytes_max = client.response_bytes_max.min(PAGE_BYTES_MAX);
        while let Some(request) = cursor.request() {
            let can_shrink = cursor.page_keys.is_some() && request.limit > 1;
            let limit = if can_shrink { bytes_max } else { client.response_bytes_max };
            match client.with_response_limit(limit).send_range(request).await {
                Ok(page) => {
                    cursor.advance(&page, bytes_max / 2);
                    return Ok(Some(page));
                }
                // The keys' size is unknown, and each oversized page is costly for the server.
                Err(error) if can_shrink && error.is_too_large() => cursor.page_keys = Some(1),
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }
}

impl Cursor {
    fn new(request: RangeRequest) -> Self {
        let is_paged = request.sort_target() == SortTarget::Key
            && !request.range_end.is_empty()
            && !request.count_only;
        Self { rest: Some(request), page_keys: is_paged.then_some(FIRST_PAGE_KEYS) }
    }

    /// The request for the next page.
    fn request(&self) -> Option<RangeRequest> {
        let rest = self.rest.clone()?;
        let limit = match self.page_keys {
            None => rest.limit,
            Some(keys) if rest.limit > 0 => keys.min(rest.limit),
            Some(keys) => keys,
        };
        Some(RangeRequest { limit, ..rest })
    }

    /// Moves past `page`, and sizes the next page to take about `target_bytes` of memory.
    fn advance(&mut self, page: &RangeResponse, target_bytes: usize) {
        let Some(mut rest) = self.rest.take() else { return };
        let Some(page_keys) = self.page_keys else { return };
        let Some(last) = page.kvs.last() else { return };
        let received = page.kvs.len() as i64;
        let has_reached_limit = (1..=received).contains(&rest.limit);
        if !page.more || has_reached_limit {
            return;
        }

        if rest.limit > 0 {
            rest.limit -= received;
        }
        if rest.revision <= 0 {
            rest.revision = page.header.unwrap_or_default().revision;
        }
        // The key is copied, since a slice would keep the whole page in memory.
        match rest.sort_order() {
            SortOrder::Descend => rest.range_end = last.key.to_vec().into(),
            _ => rest.key = [&last.key[..], b"\0"].concat().into(),
        }

        let key_bytes = page.encoded_len() / page.kvs.len() + size_of::<KeyValue>();
        let fitting_keys = (target_bytes / key_bytes) as i64;
        self.page_keys = Some(fitting_keys.clamp(1, page_keys * GROWTH_MAX));
        self.rest = Some(rest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::ResponseHeader;

    fn page(keys: usize, value_bytes: usize, revision: i64) -> RangeResponse {
        let value = vec![0; value_bytes].into();
        let kv = KeyValue { key: "k".into(), value, ..KeyValue::default() };
        let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        RangeResponse { header, kvs: vec![kv; keys], more: true, count: 0 }
    }

    #[test]
    fn pages_keep_the_first_revision_and_adapt_to_the_size_of_keys() {
        let range = RangeRequest { key: "a".into(), range_end: "z".into(), ..Default::default() };
        let mut pages = Cursor::new(range);
        assert_eq!(pages.request().unwrap().limit, FIRST_PAGE_KEYS);
        for (page, limit) in [
            (page(1000, 1, 7), 16_000),
            (page(10, 100_000, 8), 99),
            (page(1, 20_000_000, 9), 1),
            (page(1, 1, 10), 16),
        ] {
            pages.advance(&page, 10_000_000);
            let next = pages.request().unwrap();
            assert_eq!((&next.key[..], next.revision, next.limit), (&b"k\0"[..], 7, limit));
        }
        pages.advance(&page(0, 0, 11), 10_000_000);
        assert_eq!(pages.request(), None);
    }
}
