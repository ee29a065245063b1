//! How a feed's progress notifications reach its cursors. No test yields, so the feed's task never runs.

use std::net::TcpListener;
use std::pin::pin;

use client::{Namespace, Options, Relay, RelayConfig};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use proto::mvccpb::{Event, KeyValue};
use telemetry::Registry;

use super::*;
use crate::upstream::Upstream;
use crate::watches::cursor::{Cursor, Item, Watches};
use crate::watches::history::WAKE_INTERVAL;

/// Cursors on one feed at revision 10, each with its `progress_notify` and start revision.
fn cursors<const N: usize>(requests: [(bool, i64); N]) -> [Cursor; N] {
    let member = TcpListener::bind("127.0.0.1:0").unwrap();
    let config = RelayConfig {
        options: Options::default(),
        tls: None,
        pings_while_idle: false,
        send_bytes_max: 0,
        receive_bytes_max: 0,
    };
    let relay = Relay::new(vec![member.local_addr().unwrap().to_string()], config).unwrap();
    let keyspace = Keyspace::new(Arc::new(Upstream { relay }), Namespace::default(), false);
    let watches = Watches::new(Arc::new(keyspace), Metrics::new(&Registry::new()));
    requests.map(|(progress_notify, start_revision)| {
        let request =
            WatchCreateRequest { start_revision, progress_notify, ..WatchCreateRequest::default() };
        watches.subscribe(&Caller::default(), &request, start_revision.max(11), 11)
    })
}

fn notify(cursor: &Cursor, revision: i64, now: Instant) {
    let header = ResponseHeader { revision, ..ResponseHeader::default() };
    cursor.feed().shared.add_progress(header, true, now);
}

fn read(cursor: &mut Cursor, revision_max: i64) -> Option<i64> {
    let Item::Progress(header) = cursor.read(revision_max)? else { panic!("not a notification") };
    Some(header.revision)
}

#[tokio::test]
async fn frequent_progress_wakes_only_cursors_with_progress_notify() {
    let [mut plain, mut notified] = cursors([(false, 0), (true, 0)]);
    let now = Instant::now();
    notify(&plain, 10, now);
    assert_eq!([read(&mut plain, i64::MAX), read(&mut notified, i64::MAX)], [None, Some(10)]);
    let mut plain_wait = pin!(plain.readable());
    let mut notified_wait = pin!(notified.readable());
    assert!(plain_wait.as_mut().now_or_never().is_none());
    assert!(notified_wait.as_mut().now_or_never().is_none());

    notify(&plain, 11, now);
    assert!(notified_wait.now_or_never().is_some());
    assert!(plain_wait.as_mut().now_or_never().is_none());
    assert_eq!(*plain.feed().shared.wanted.borrow(), 12, "the feed stops reading");

    notify(&plain, 12, now + WAKE_INTERVAL);
    assert!(plain_wait.now_or_never().is_some());
}

#[tokio::test]
async fn progress_is_never_below_the_start_revision() {
    let [mut cursor] = cursors([(true, 13)]);
    for (revision, expected) in [(11, None), (12, None), (13, Some(13))] {
        notify(&cursor, revision, Instant::now());
        assert_eq!(read(&mut cursor, i64::MAX), expected);
    }
}

#[tokio::test]
async fn progress_above_a_requested_revision_stays_for_the_next_read() {
    let [mut cursor] = cursors([(true, 0)]);
    notify(&cursor, 12, Instant::now());
    assert_eq!(read(&mut cursor, 11), None);
    assert!(cursor.has_passed(11));
    assert!(cursor.readable().now_or_never().is_some());
    assert_eq!(read(&mut cursor, i64::MAX), Some(12));
}

#[tokio::test]
async fn unrequested_notification_is_no_response_to_a_progress_request() {
    let [cursor] = cursors([(false, 0)]);
    let mut progress = pin!(cursor.feed().progress(10));
    assert_eq!(progress.as_mut().now_or_never(), None);
    notify(&cursor, 11, Instant::now());
    assert_eq!(progress.as_mut().now_or_never(), None);

    let header = ResponseHeader { revision: 12, ..ResponseHeader::default() };
    cursor.feed().shared.add_progress(header, false, Instant::now());
    assert_eq!(progress.now_or_never(), Some(header));
}

#[tokio::test]
async fn event_wakes_every_cursor_that_waits() {
    let cursors = cursors([(false, 0), (true, 0)]);
    let mut waits = FuturesUnordered::from_iter(cursors.iter().map(Cursor::readable));
    assert_eq!(waits.next().now_or_never(), None);

    let kv = Some(KeyValue { mod_revision: 11, ..KeyValue::default() });
    let events = vec![Event { kv, ..Event::default() }];
    cursors[0].feed().shared.receive(WatchResponse { events, ..WatchResponse::default() });
    assert_eq!(waits.count().now_or_never(), Some(2));
}

#[tokio::test]
async fn cursor_that_waits_wakes_an_unread_feed() {
    let [mut cursor] = cursors([(false, 0)]);
    let shared = Arc::clone(&cursor.feed().shared);
    let kv = Some(KeyValue { mod_revision: 11, ..KeyValue::default() });
    let events = vec![Event { kv, ..Event::default() }];
    shared.receive(WatchResponse { events, ..WatchResponse::default() });

    let mut wanted = shared.wanted.subscribe();
    let mut unread = FuturesUnordered::from_iter([wanted.changed()]);
    assert!(unread.next().now_or_never().is_none());

    assert!(matches!(cursor.read(i64::MAX), Some(Item::Events(..))));
    assert_eq!(cursor.readable().now_or_never(), None);
    assert_eq!(unread.count().now_or_never(), Some(1));
}
