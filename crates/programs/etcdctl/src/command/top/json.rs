//! A snapshot as JSON: an array with one object for each endpoint. Fields have the names of the
//! protobuf messages. Keys and prefixes are printable text, in which `\xff` stands for a byte.

use activity::{STALL_KINDS, describe};
use display::json_string;
use doctor::HeldBack;
use proto::oxetcd::v1::{
    ActivityCounts, ActivityRow, LaggingWatcher, SlowRequest, Stall, WatchClient,
};

use super::member::{Activity, NOT_SEEN, Seen, Snapshot};
use crate::print::json::{Object, array};

/// More characters than the escaped form of any key in a response has.
const KEY_CHARS_MAX: usize = 4096;

pub fn render(snapshots: &[Snapshot]) -> String {
    let objects = snapshots.iter().map(|Snapshot { endpoint, seen }| {
        let object = Object::new().always("endpoint", json_string(endpoint));
        let object = match seen {
            Seen::Activity(response, held) => {
                activity(object, response).always("held_back", array(held.iter().map(held_back)))
            }
            Seen::Go(metrics) => {
                let object = object.always("not_seen", json_string(NOT_SEEN));
                metrics.iter().fold(object, |object, (name, value)| object.always(name, value))
            }
            Seen::Nothing(reason) => object.always("error", json_string(reason)),
        };
        object.finish()
    });
    array(objects) + "\n"
}

fn activity(object: Object, activity: &Activity) -> Object {
    let Activity { response, hosts, watch_clients, .. } = activity;
    object
        .always("member_id", response.header.unwrap_or_default().member_id)
        .always("window_nanos", response.window_nanos)
        .always("total", counts(Object::new(), response.total))
        .always("clients", array(response.clients.iter().map(row)))
        .always("users", array(response.users.iter().map(row)))
        .always("prefixes", array(response.prefixes.iter().map(row)))
        .always("slow_requests", array(response.slow_requests.iter().map(slow_request)))
        .always("lagging_watchers", array(response.lagging_watchers.iter().map(watcher)))
        .always("watcher_count", response.watcher_count)
        .always("lagging_watcher_count", response.lagging_watcher_count)
        .always("hosts", array(hosts.iter().map(row)))
        .always("watch_clients", array(watch_clients.iter().map(watch_client)))
        .always("stalls", array(response.stalls.iter().map(stall)))
        .maybe("stalls_window_nanos", response.stalls_window_nanos.map(|it| it.to_string()))
        .maybe("slow_window_nanos", response.slow_window_nanos.map(|it| it.to_string()))
}

fn stall(stall: &Stall) -> String {
    Object::new()
        .always("kind", json_string(STALL_KINDS[stall.kind() as usize]))
        .always("age_nanos", stall.age_nanos)
        .always("took_nanos", stall.took_nanos)
        .always("text", json_string(&describe(stall)))
        .finish()
}

fn key(key: &[u8]) -> String {
    json_string(&display::line_in_quotes(key, KEY_CHARS_MAX))
}

fn sender(client: &str, user: &str) -> Object {
    Object::new().always("client", json_string(client)).always("user", json_string(user))
}

fn row(row: &ActivityRow) -> String {
    counts(sender(&row.client, &row.user).always("prefix", key(&row.prefix)), row.counts)
}

fn counts(object: Object, counts: Option<ActivityCounts>) -> String {
    let counts = counts.unwrap_or_default();
    object
        .always("requests", counts.requests)
        .always("writes", counts.writes)
        .always("failed", counts.failed)
        .always("received_bytes", counts.received_bytes)
        .always("sent_bytes", counts.sent_bytes)
        .always("events", counts.events)
        .always("latency_mean_nanos", counts.latency_nanos / counts.timed.max(1))
        .always("latency_max_nanos", counts.latency_max_nanos)
        .finish()
}

fn slow_request(request: &SlowRequest) -> String {
    let waits = request.waits.unwrap_or_default();
    sender(&request.client, &request.user)
        .always("method", json_string(&request.method))
        .always("key", key(&request.key))
        .always("failed", request.failed)
        .always("start_unix_nanos", request.start_unix_nanos)
        .always("took_nanos", request.took_nanos)
        .always("queue_nanos", waits.queue_nanos)
        .always("fsync_nanos", waits.fsync_nanos)
        .always("peers_nanos", waits.peers_nanos)
        .always("apply_nanos", waits.apply_nanos)
        .always("send_nanos", waits.send_nanos)
        .maybe("age_nanos", request.age_nanos.map(|it| it.to_string()))
        .always("response_bytes", request.response_bytes)
        .always("cause", json_string(&request.cause))
        .always("cpu", json_string(&request.cpu))
        .finish()
}

fn held_back(row: &HeldBack) -> String {
    Object::new()
        .always("client", json_string(&row.client))
        .always("cause", json_string(&row.cause))
        .always("delayed", row.delayed)
        .always("refused", row.refused)
        .finish()
}

fn watch_client(row: &WatchClient) -> String {
    sender(&row.client, &row.user)
        .always("watchers", row.watchers)
        .always("sample_key", key(&row.sample_key))
        .finish()
}

fn watcher(watcher: &LaggingWatcher) -> String {
    sender(&watcher.client, &watcher.user)
        .always("watch_id", watcher.watch_id)
        .always("key", key(&watcher.key))
        .always("range_end", key(&watcher.range_end))
        .always("revisions_behind", watcher.revisions_behind)
        .always("queued_bytes", watcher.queued_bytes)
        .finish()
}
