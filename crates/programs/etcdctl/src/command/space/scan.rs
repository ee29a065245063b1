//! Finds the largest prefixes or groups with `Range` alone, for members that cannot measure them.
//!
//! Keys arrive in order, so the keys of a prefix are adjacent. Only the prefixes of the current key
//! and the largest finished ones are in memory.

use bytes::Bytes;
use client::{Client, Pages};
use kubernetes::Layout;
use kv_cli::range::prefix_range;
use prost::Message;
use proto::etcdserverpb::RangeRequest;
use proto::oxetcd::v1::{Grouping, PrefixUsage, SpaceRequest, SpaceResponse};
use proto::space::Groups;

use crate::context::Context;

/// The length at which prefixes are cut, as on the server.
const PREFIX_BYTES_MAX: usize = 1024;

/// Reads all keys. The response has only the totals and prefixes, without history.
///
/// # Errors
/// If a request fails.
pub async fn live_keys(
    context: &Context,
    client: &Client,
    request: &SpaceRequest,
) -> Result<SpaceResponse, client::Error> {
    let (key, range_end) = prefix_range(&Bytes::new());
    let mut pages = Pages::new(
        context.limited(client),
        RangeRequest { key, range_end, serializable: true, ..RangeRequest::default() },
    );
    let mut tally = Tally::new(request.depth as usize, request.limit as usize);
    let mut groups = Groups::new(request.by(), request.limit as usize);
    let layout = Layout::new(&request.kubernetes_prefix);
    while let Some(page) = pages.next().await? {
        for kv in &page.kvs {
            let usage =
                PrefixUsage { keys: 1, live_bytes: kv.encoded_len() as u64, ..Default::default() };
            tally.add(&kv.key, usage.live_bytes);
            match request.by() {
                Grouping::Prefix => {}
                Grouping::Key => groups.add(&kv.key, &usage),
                Grouping::Namespace => {
                    groups.add(layout.namespace_of(&kv.key).unwrap_or_default().as_bytes(), &usage)
                }
                Grouping::Writer => groups.add(
                    kubernetes::newest_manager(&kv.value).unwrap_or_default().as_bytes(),
                    &usage,
                ),
            }
        }
    }

    let mut space =
        SpaceResponse { by: request.by, is_partial: groups.is_partial(), ..tally.finish() };
    if request.by() != Grouping::Prefix {
        space.prefixes = groups.finish();
    }
    Ok(space)
}

#[derive(Default)]
struct Tally {
    depth: usize,
    limit: usize,
    total: PrefixUsage,
    /// The prefixes of the last key, shortest first, each with the bytes of its largest child.
    open: Vec<(PrefixUsage, u64)>,
    /// Largest first.
    largest: Vec<PrefixUsage>,
}

impl Tally {
    fn new(depth: usize, limit: usize) -> Self {
        Self { depth, limit, ..Self::default() }
    }

    fn add(&mut self, key: &[u8], bytes: u64) {
        let key = &key[..key.len().min(PREFIX_BYTES_MAX)];
        let ends = (1..key.len()).filter(|&at| key[at] == b'/').take(self.depth);
        let mut prefixes: Vec<&[u8]> = ends.map(|at| &key[..=at]).collect();
        if prefixes.is_empty() {
            prefixes.push(key);
        }

        // Keep the open prefixes that this key shares with the last one, and replace the others.
        let pairs = self.open.iter().zip(&prefixes);
        let shared = pairs.take_while(|((open, _), prefix)| open.prefix[..] == prefix[..]).count();
        self.close_to(shared);
        for prefix in &prefixes[shared..] {
            let prefix = Bytes::copy_from_slice(prefix);
            self.open.push((PrefixUsage { prefix, ..PrefixUsage::default() }, 0));
        }

        for usage in self.open.iter_mut().map(|(usage, _)| usage).chain([&mut self.total]) {
            usage.keys += 1;
            usage.live_bytes += bytes;
        }
    }

    /// Finishes all but the first `length` open prefixes. One whose bytes all belong to one child
    /// is not listed.
    fn close_to(&mut self, length: usize) {
        while self.open.len() > length {
            let Some((usage, largest_child)) = self.open.pop() else { break };
            if let Some((_, sibling)) = self.open.last_mut() {
                *sibling = usage.live_bytes.max(*sibling);
            }
            if usage.live_bytes > largest_child {
                let at = self.largest.partition_point(|it| it.live_bytes >= usage.live_bytes);
                self.largest.insert(at, usage);
                self.largest.truncate(self.limit);
            }
        }
    }

    fn finish(mut self) -> SpaceResponse {
        self.close_to(0);
        SpaceResponse { total: Some(self.total), prefixes: self.largest, ..Default::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn largest_prefixes_include_their_children() {
        let mut tally = Tally::new(2, 4);
        let keys = [("/r/a/x/1", 5), ("/r/a/y", 6), ("/r/b", 1), ("/r/c/1", 2), ("/s/t/1", 9)];
        for (key, bytes) in keys.into_iter().chain([("plain", 3)]) {
            tally.add(key.as_bytes(), bytes);
        }
        let space = tally.finish();
        let listed = space.prefixes.iter().map(|it| (display::name(&it.prefix), it.live_bytes));
        let expected = [("/r/", 14), ("/r/a/", 11), ("/s/t/", 9), ("plain", 3)];
        assert_eq!(listed.collect::<Vec<_>>(), expected.map(|(it, bytes)| (it.to_owned(), bytes)));
        assert_eq!(space.total.map(|total| (total.keys, total.live_bytes)), Some((6, 26)));
    }
}
