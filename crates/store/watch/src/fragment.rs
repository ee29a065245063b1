//! Splits a large response into fragments for a client that allows it (etcd
//! `server/etcdserver/api/v3rpc/watch.go`, `sendFragments`).

use prost::Message;
use proto::raw::WatchResponse;

use crate::response::event_bytes;

/// Splits a response into fragments smaller than `bytes_max`, each with at least one event. All but
/// the last have `fragment` set.
#[must_use]
pub fn split(response: WatchResponse, bytes_max: usize) -> Vec<WatchResponse> {
    if response.events.len() < 2 || response.encoded_len() < bytes_max {
        return vec![response];
    }

    env::cover!("watch: a response is split");
    let empty = WatchResponse { events: Vec::new(), ..response.clone() };
    // The `fragment` flag takes two more bytes.
    let overhead = empty.encoded_len() + 2;

    let mut fragments = vec![empty.clone()];
    let mut size = overhead;
    for event in response.events {
        let weight = event_bytes(&event);
        let last = fragments.last_mut().expect("there is at least one fragment");
        if !last.events.is_empty() && size + weight >= bytes_max {
            last.fragment = true;
            fragments.push(empty.clone());
            size = overhead;
        }
        size += weight;
        fragments.last_mut().expect("there is at least one fragment").events.push(event);
    }
    fragments
}
