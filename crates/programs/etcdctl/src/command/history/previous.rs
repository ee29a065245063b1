//! Reads the values that Kubernetes objects had before their changes. A writer is found by comparing
//! the two, and the old value shows whether a deletion is routine.
//!
//! The watch could carry them, but its response for one deletion of a large prefix would then hold
//! that whole prefix, in the member's memory too.

use client::Client;
use futures_util::{StreamExt as _, stream};
use kubernetes::Layout;
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;

use crate::context::Context;

/// The number of concurrent requests.
const REQUESTS_MAX: usize = 128;

/// Sets `prev_kv` in the events of objects whose keys `is_wanted` accepts, as far as it can be read.
/// `has_objects` is whether deleted keys count as objects.
pub async fn fetch(
    context: &Context,
    client: &Client,
    events: &mut [Event],
    has_objects: bool,
    is_wanted: impl Fn(&[u8]) -> bool,
) {
    let revision = |event: &Event| event.kv.as_ref().map(|kv| kv.mod_revision);
    let mut wanted = Vec::new();
    for events in events.chunk_by_mut(|one, next| revision(one) == revision(next)) {
        // Kubernetes deletes one object at a time.
        let is_alone = events.len() == 1;
        for event in events {
            let is_put = event.r#type() == EventType::Put;
            let Some(kv) = event.kv.as_ref().filter(|kv| is_wanted(&kv.key)) else { continue };
            let needs_value = match is_put {
                true => kv.version > 1 && kubernetes::is_object(&kv.value),
                false => has_objects && is_alone,
            };
            if needs_value && !is_frequent(&kv.key) {
                wanted.push((client.get(&kv.key).revision(kv.mod_revision - 1), event));
            }
        }
    }

    let requests = stream::iter(wanted).for_each_concurrent(REQUESTS_MAX, async |(get, event)| {
        let response = context.timed(get.into_future()).await;
        event.prev_kv = response.ok().and_then(|mut response| response.kvs.pop());
    });
    Box::pin(requests).await;
}

/// Leases and events are most of a cluster's changes, and not worth a request each.
fn is_frequent(key: &[u8]) -> bool {
    let object = Layout::guess(key).and_then(|layout| layout.parse(key));
    object.is_some_and(|key| key.is_built_in("leases") || key.is_built_in("events"))
}
