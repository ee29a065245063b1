//! A snapshot as lines of text. Every string from a member passes through `display`.

use activity::{STALL_KINDS, describe, is_main_writer, keep_main_writers};
use doctor::HeldBack;
use env::Monotonic;
use proto::oxetcd::v1::{ActivityRow, LaggingWatcher, SlowRequest, WatchClient};
use std::time::Duration;

use super::causes::period_of;
use super::layout::{table, wrap};
use super::member::{Activity, NOT_SEEN, Seen, Snapshot};
use super::screen::Size;

/// The width at which a name is cut, in characters.
const NAME_CHARS_MAX: usize = 48;
/// The most clients that are held back, lagging watchers and slow requests of each member.
const DETAILS_MAX: usize = 10;
/// The length at which a cause is cut, in characters.
const CAUSE_CHARS_MAX: usize = 500;
/// A client with this many watchers is shown in every view.
const MANY_WATCHERS: u64 = 100;

/// A column that names something: its title, and its text in a row.
type Label = (&'static str, fn(&ActivityRow) -> &[u8]);

const CLIENT: Label = ("CLIENT", |row| row.client.as_bytes());
const USER: Label = ("USER", |row| row.user.as_bytes());
const PREFIX: Label = ("PREFIX", |row| &row.prefix);
const HOST: Label = ("HOST", CLIENT.1);
const MAIN_CLIENT: Label = ("MAIN CLIENT", CLIENT.1);
const MAIN_PREFIX: Label = ("MAIN PREFIX", PREFIX.1);

/// What the main table shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum By {
    Client,
    Host,
    User,
    Prefix,
    Watchers,
    /// Only the slow requests and the stalls, with their clock times.
    Time,
}

impl By {
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "client" => Some(Self::Client),
            "host" => Some(Self::Host),
            "user" => Some(Self::User),
            "prefix" => Some(Self::Prefix),
            "watchers" => Some(Self::Watchers),
            _ => None,
        }
    }
}

/// The lines for all endpoints, which share a screen if its size is given.
pub fn render(snapshots: &[Snapshot], by: By, size: Option<Size>) -> Vec<String> {
    let height = size.map_or(usize::MAX, |size| (size.height + 1) / snapshots.len().max(1));
    let width = size.map_or(usize::MAX, |size| size.width);
    let share = Size { width, height: height.saturating_sub(1) };

    let sections = snapshots.iter().map(|Snapshot { endpoint, seen }| {
        let endpoint = display::name(endpoint);
        match seen {
            Seen::Activity(response, held) => section(&endpoint, response, held, by, share),
            Seen::Go(metrics) => {
                let show = |(name, value): &(&str, u64)| {
                    format!("  {}: {}", name.replace('_', " "), display::count(*value))
                };
                let title = format!("{endpoint}: {NOT_SEEN}");
                let lines = std::iter::once(title).chain(metrics.iter().map(show));
                lines.flat_map(|line| wrap(&line, width)).collect()
            }
            Seen::Nothing(reason) => wrap(&format!("{endpoint}: {reason}"), width),
        }
    });
    sections.collect::<Vec<_>>().join(&String::new())
}

fn section(
    endpoint: &str,
    activity: &Activity,
    held: &[HeldBack],
    by: By,
    size: Size,
) -> Vec<String> {
    let Activity { response, hosts, watch_clients, .. } = activity;
    let Size { width, height } = size;
    let seconds = Duration::from_nanos(response.window_nanos).as_secs_f64().max(0.001);
    let watchers = response.watcher_count;
    let lagging = response.lagging_watcher_count;
    let window = display::duration(Duration::from_nanos(response.window_nanos));
    let mut title = format!("{endpoint}: last {window}; watchers: {watchers}, lagging: {lagging}");
    let (idle, clients): (Vec<_>, Vec<_>) = response.clients.iter().cloned().partition(is_idle);
    if by == By::Client && !idle.is_empty() {
        title += &format!("; idle connections: {}", idle.len());
    }
    let mut lines = wrap(&title, width);

    let has_many = |it: &&WatchClient| by != By::Watchers && it.watchers >= MANY_WATCHERS;
    let with_many = Vec::from_iter(watch_clients.iter().filter(has_many));
    let tables = if with_many.is_empty() { 3 } else { 4 };
    // The main table takes at least four lines, and each other one two more than its rows.
    let room = (height.saturating_sub(lines.len() + 4) / tables).saturating_sub(2);
    let limit = room.clamp(1, DETAILS_MAX);

    let head = ["HELD BACK", "WAITS FOR", "DELAYED", "REFUSED"];
    let mut details = table(&head, 2, held.iter().take(limit).map(held_back).collect(), width);
    details.extend(watch_table(with_many.into_iter().take(limit), width));
    let head = ["LAGGING WATCHER", "USER", "KEYS", "REVISIONS BEHIND", "QUEUED"];
    let watchers = response.lagging_watchers.iter().take(limit).map(watcher);
    details.extend(table(&head, 3, watchers.collect(), width));
    let requests = &response.slow_requests[..limit.min(response.slow_requests.len())];
    details.extend(slow_table(activity, requests, by, width).into_iter().take(room.max(1) + 2));

    // A blank line, the head and the total take three lines.
    let limit = height.saturating_sub(lines.len() + details.len() + 3).max(1);
    let traffic = |rows: &[ActivityRow], labels: &[Label]| {
        let total = ActivityRow { counts: response.total, ..Default::default() };
        let mut rows = rows.to_vec();
        rows.sort_by_key(has_only_connected);
        let writes = |row: &ActivityRow| row.counts.unwrap_or_default().writes;
        keep_main_writers(&mut rows, limit, |row| is_main_writer(writes(row), writes(&total)));
        traffic_table(&rows, &total, labels, seconds, width)
    };
    let main = match by {
        By::Client => traffic(&clients, &[CLIENT, USER, MAIN_PREFIX]),
        By::Host => traffic(hosts, &[HOST, MAIN_PREFIX]),
        By::User => traffic(&response.users, &[USER, MAIN_PREFIX]),
        By::Prefix => traffic(&response.prefixes, &[PREFIX, MAIN_CLIENT]),
        By::Watchers => watch_table(watch_clients.iter().take(limit), width),
        By::Time => return period_section(endpoint, activity),
    };
    lines.extend(main);
    lines.extend(details);
    lines
}

/// Whether a row is as small as a login, a status and a member list, which `top` itself requests at
/// its start. Such a row would otherwise outrank a writer that connects for each request.
fn has_only_connected(row: &ActivityRow) -> bool {
    let counts = row.counts.unwrap_or_default();
    row.prefix.is_empty() && counts.writes == 0 && counts.requests <= 3 && counts.sent_bytes < 4096
}

/// Whether a connection has only received progress notifications, or has only connected.
fn is_idle(row: &ActivityRow) -> bool {
    let counts = row.counts.unwrap_or_default();
    counts.events == 0 && counts.failed == 0 && has_only_connected(row)
}

fn traffic_table(
    rows: &[ActivityRow],
    total: &ActivityRow,
    labels: &[Label],
    seconds: f64,
    width: usize,
) -> Vec<String> {
    let figures = ["REQ/S", "WRITE/S", "EVENT/S", "IN/S", "OUT/S", "MEAN", "MAX", "FAILED"];
    let head = Vec::from_iter(labels.iter().map(|(title, _)| *title).chain(figures));
    let mut total = row(total, labels, seconds);
    total[..labels.len()].fill(String::new());
    total[0].push_str("total");
    let rows = rows.iter().map(|it| row(it, labels, seconds)).chain([total]);
    table(&head, labels.len(), rows.collect(), width)
}

fn watch_table<'a>(rows: impl Iterator<Item = &'a WatchClient>, width: usize) -> Vec<String> {
    let rows = rows.map(|it| {
        vec![name(&it.client), name(&it.user), name(&it.sample_key), display::count(it.watchers)]
    });
    table(&["WATCHING CLIENT", "USER", "SAMPLE KEY", "WATCHERS"], 3, rows.collect(), width)
}

fn name(name: impl AsRef<[u8]>) -> String {
    if name.as_ref().is_empty() { "-".to_owned() } else { display::line(name, NAME_CHARS_MAX) }
}

fn time(nanos: u64) -> String {
    if nanos == 0 { "-".to_owned() } else { display::duration(Duration::from_nanos(nanos)) }
}

fn row(row: &ActivityRow, labels: &[Label], seconds: f64) -> Vec<String> {
    let mut cells = Vec::from_iter(labels.iter().map(|(_, text)| name(text(row))));
    let counts = row.counts.unwrap_or_default();
    let rate = |count: u64| match count as f64 / seconds {
        rate if count > 0 && rate < 10.0 => format!("{rate:.1}"),
        rate => display::count(rate.round() as u64),
    };
    let bytes = |bytes: u64| display::size((bytes as f64 / seconds).round() as u64);
    cells.extend([counts.requests, counts.writes, counts.events].map(rate));
    cells.extend([counts.received_bytes, counts.sent_bytes].map(bytes));
    cells.extend([counts.latency_nanos / counts.timed.max(1), counts.latency_max_nanos].map(time));
    cells.push(display::count(counts.failed));
    cells
}

fn held_back(row: &HeldBack) -> Vec<String> {
    let [delayed, refused] = [row.delayed, row.refused].map(display::count);
    vec![name(&row.client), name(&row.cause), delayed, refused]
}

fn watcher(watcher: &LaggingWatcher) -> Vec<String> {
    let keys = match (&watcher.key[..], &watcher.range_end[..]) {
        (key, []) => name(key),
        ([0], [0]) => "all".to_owned(),
        (key, [0]) => format!("from {}", name(key)),
        (key, end) => format!("[{}, {})", name(key), name(end)),
    };
    let behind = display::count(watcher.revisions_behind);
    vec![
        name(&watcher.client),
        name(&watcher.user),
        keys,
        behind,
        display::size(watcher.queued_bytes),
    ]
}

/// The slow requests and the stalls that a member remembers.
fn period_section(endpoint: &str, activity: &Activity) -> Vec<String> {
    let member = activity.examined();
    let response = member.response;
    let memory = match response.slow_window_nanos.zip(response.stalls_window_nanos) {
        Some(windows) => {
            let [slow, stalls] = <[u64; 2]>::from(windows).map(|age| clock_time(member.time(age)));
            format!("remembers slow requests since {slow}, and stalls since {stalls}")
        }
        None => "its release reports only its last 100 slow requests, without causes".to_owned(),
    };
    let mut lines = vec![format!("{endpoint}: {memory}")];
    lines.extend(slow_table(activity, &response.slow_requests, By::Time, usize::MAX));

    let stalls = response.stalls.iter().map(|stall| {
        let kind = STALL_KINDS[stall.kind() as usize].to_owned();
        let start = clock_time(member.time(stall.age_nanos));
        vec![kind, start, sentence(&describe(stall)), time(stall.took_nanos)]
    });
    lines.extend(table(&["STALL", "TIME", "DETAIL", "TOOK"], 3, stalls.collect(), usize::MAX));
    lines
}

fn clock_time(unix_nanos: Monotonic) -> String {
    display::utc_time(unix_nanos.0 / 1_000_000)
}

/// The member has escaped the keys in its text, so their backslashes are not doubled again.
fn sentence(text: &str) -> String {
    display::line(text, CAUSE_CHARS_MAX).replace(r"\\", r"\")
}

/// Each request's row is followed by its cause.
fn slow_table(activity: &Activity, requests: &[SlowRequest], by: By, width: usize) -> Vec<String> {
    let when: &[&str] = if by == By::Time { &["TIME", "RESPONSE"] } else { &["AGE"] };
    let times = ["TOOK", "QUEUE", "FSYNC", "PEERS", "APPLY", "SEND"];
    let head = [&["SLOW REQUEST", "CLIENT", "USER", "KEY"][..], when, &times].concat();
    let rows = requests.iter().map(|request| slow_request(activity, request, by));

    let mut rows = table(&head, 4, rows.collect(), width).into_iter();
    let mut lines = Vec::from_iter(rows.by_ref().take(2));
    for (row, request) in rows.zip(requests) {
        lines.push(row);
        for (label, text) in [("cause", &request.cause), ("cpu", &request.cpu)] {
            if !text.is_empty() {
                let text = wrap(&format!("{label}: {}", sentence(text)), width.max(3) - 2);
                lines.extend(text.iter().map(|line| format!("  {line}")));
            }
        }
    }
    lines
}

fn slow_request(activity: &Activity, request: &SlowRequest, by: By) -> Vec<String> {
    let method = name(&request.method) + if request.failed { " (failed)" } else { "" };
    let mut cells = vec![method, name(&request.client), name(&request.user), name(&request.key)];
    let start = period_of(request, &activity.examined()).start;
    if by == By::Time {
        let size = request.age_nanos.map(|_| display::size(request.response_bytes));
        cells.extend([clock_time(start), name(size.unwrap_or_default())]);
    } else {
        cells.push(display::duration(activity.call.end.since(start)));
    }

    cells.push(time(request.took_nanos));
    let it = request.waits.unwrap_or_default();
    let waits = [it.queue_nanos, it.fsync_nanos, it.peers_nanos, it.apply_nanos, it.send_nanos];
    cells.extend(waits.map(time));
    cells
}

#[cfg(test)]
mod tests {
    use proto::oxetcd::v1::{ActivityCounts, ActivityResponse, Stall};

    use super::*;

    fn snapshot(text: &str) -> Snapshot {
        with_watchers(text, 1)
    }

    fn with_watchers(text: &str, watchers: u64) -> Snapshot {
        let name = || text.to_owned();
        let key = || bytes::Bytes::from(text.to_owned());
        let rows =
            vec![ActivityRow { client: name(), user: name(), prefix: key(), counts: None }; 99];
        let slow = SlowRequest {
            method: name(),
            user: name(),
            key: key(),
            cause: name(),
            cpu: name(),
            ..Default::default()
        };
        let watcher = LaggingWatcher { user: name(), range_end: key(), ..Default::default() };
        let response = ActivityResponse {
            clients: rows.clone(),
            users: rows.clone(),
            prefixes: rows.clone(),
            slow_requests: vec![slow; 99],
            lagging_watchers: vec![watcher; 99],
            stalls: vec![Stall { detail: name(), ..Default::default() }],
            ..ActivityResponse::default()
        };
        let client =
            WatchClient { user: name(), sample_key: key(), watchers, ..Default::default() };
        let activity = Activity {
            response,
            hosts: rows,
            watch_clients: vec![client; 99],
            ..Default::default()
        };
        let held = vec![HeldBack { client: name(), cause: name(), delayed: 1, refused: 0 }; 99];
        Snapshot { endpoint: name(), seen: Seen::Activity(Box::new(activity), held) }
    }

    #[test]
    fn no_escape_sequence_reaches_the_terminal() {
        let snapshots = [snapshot("\x1b[2J\u{9b}\r\u{202e}")];
        let views = [By::Client, By::Host, By::User, By::Prefix, By::Watchers, By::Time];
        let texts = views.map(|by| render(&snapshots, by, None));
        let json = super::super::json::render(&snapshots);
        for text in texts.concat().iter().map(String::as_str).chain([json.trim_end()]) {
            assert!(text.chars().all(|it| !it.is_control() && it != '\u{202e}'), "{text:?}");
        }
        assert!(texts[0][3].starts_with(r"\x1b[2J"));
    }

    #[test]
    fn members_share_the_height_of_the_terminal() {
        let size = |height| Some(Size { width: 80, height });
        assert_eq!(render(&[snapshot("a")], By::Client, size(24)).len(), 24);
        assert_eq!(render(&["a", "b", "c"].map(snapshot), By::User, size(50)).len(), 50);
        assert_eq!(render(&[with_watchers("a", MANY_WATCHERS)], By::Client, size(24)).len(), 24);
    }

    #[test]
    fn idle_connections_are_only_counted() {
        let row = |(client, requests, writes): (&str, u64, u64)| ActivityRow {
            client: client.to_owned(),
            counts: Some(ActivityCounts { requests, writes, ..Default::default() }),
            ..Default::default()
        };
        let clients =
            [("poller", 50, 0), ("top", 2, 0), ("watcher", 0, 0), ("writer", 1, 1)].map(row).into();
        let response = ActivityResponse { clients, ..Default::default() };
        let activity = Activity { response, ..Default::default() };
        let lines = section("a", &activity, &[], By::Client, Size { width: 80, height: 24 });
        let names = Vec::from_iter(lines[3..].iter().filter_map(|line| line.split(' ').next()));
        assert_eq!(names, ["poller", "writer", "total"]);
        assert!(lines[0].ends_with("idle connections: 2"), "{lines:?}");
    }

    #[test]
    fn period_has_clock_times_sizes_and_the_start_of_the_memory() {
        const SECOND: u64 = 1_000_000_000;
        let request = |key: &'static str, age: u64| SlowRequest {
            key: key.into(),
            // The member's clock is wrong.
            start_unix_nanos: 7 * SECOND,
            age_nanos: Some(age * SECOND),
            took_nanos: 2 * SECOND,
            response_bytes: 5000,
            cause: r"behind Put a\x00".to_owned(),
            ..Default::default()
        };
        let stall =
            |age: u64| Stall { age_nanos: age * SECOND, took_nanos: SECOND, ..Default::default() };
        let response = ActivityResponse {
            slow_requests: vec![request("late", 10), request("inside", 61), request("early", 70)],
            stalls: vec![stall(10), stall(55)],
            slow_window_nanos: Some(80 * SECOND),
            stalls_window_nanos: Some(90 * SECOND),
            ..Default::default()
        };
        let call = activity::Period::before(Monotonic(100 * SECOND), Duration::ZERO);
        let text = |response| {
            let activity = Box::new(Activity { response, call, ..Default::default() });
            let snapshot =
                Snapshot { endpoint: "a".into(), seen: Seen::Activity(activity, Vec::new()) };
            let span = undo::times::Span { since_ms: Some(40_000), until_ms: Some(50_000) };
            let lines = render(&super::super::causes::explain(&[snapshot], span), By::Time, None);
            Vec::from_iter(lines.iter().map(|it| Vec::from_iter(it.split_whitespace()).join(" ")))
        };

        let expected = [
            "a: remembers slow requests since 1970-01-01T00:00:20Z, and stalls since 1970-01-01T00:00:10Z",
            "",
            "SLOW REQUEST CLIENT USER KEY TIME RESPONSE TOOK QUEUE FSYNC PEERS APPLY SEND",
            "- - - inside 1970-01-01T00:00:39Z 5.0 kB 2.0 s - - - - -",
            r"cause: behind Put a\x00",
            "",
            "STALL TIME DETAIL TOOK",
            "pause 1970-01-01T00:00:45Z paused for 1.0 s 1.0 s",
        ];
        assert_eq!(text(response), expected);

        let old = SlowRequest { start_unix_nanos: 45 * SECOND, ..Default::default() };
        let lines = text(ActivityResponse { slow_requests: vec![old], ..Default::default() });
        assert!(lines[0].contains("without causes") && lines[3].contains("00:00:45Z"), "{lines:?}");
    }

    #[test]
    fn default_view_lists_only_clients_with_many_watchers() {
        for (watchers, is_listed) in [(MANY_WATCHERS - 1, false), (MANY_WATCHERS, true)] {
            let text = render(&[with_watchers("a", watchers)], By::Client, None).concat();
            assert_eq!(text.contains("WATCHING CLIENT"), is_listed);
        }
    }
}
