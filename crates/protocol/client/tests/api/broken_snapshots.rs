//! A snapshot's stream finishes without an error only if the server has sent all of it.

use client::StreamExt;
use proto::etcdserverpb::SnapshotResponse;
use tonic::Status;

use crate::scripted::{Call, ScriptedServer};
use crate::waits::soon;

/// A way in which the server ends the call, its name, and whether the snapshot is then complete.
type Ending = (fn(&mut Call), &'static str, bool);

fn chunk(number: u8) -> SnapshotResponse {
    SnapshotResponse { blob: vec![number; 100].into(), ..SnapshotResponse::default() }
}

#[tokio::test]
async fn snapshot_that_breaks_returns_an_error() {
    let endings: [Ending; 7] = [
        (|call| call.finish(&Status::ok("")), "success", true),
        (|call| call.finish(&Status::unavailable("stopped")), "an error", false),
        (|call| call.finish(&Status::cancelled("")), "a cancellation", false),
        (|call| call.reset(), "a reset", false),
        (|call| call.close_connection(), "a closed connection", false),
        (|call| call.send_headers().send_reset(h2::Reason::NO_ERROR), "a quiet reset", false),
        (|call| call.send_headers().send_data("".into(), true).unwrap(), "no status", false),
    ];
    let (mut server, client) = ScriptedServer::start().await;
    for (end, name, is_complete) in endings {
        for count in 1..=3 {
            let script = async {
                let mut call = server.accept("Snapshot").await;
                (0..count).for_each(|number| call.send(&chunk(number)));
                call
            };
            let (stream, mut call) =
                tokio::join!(soon(client.snapshot(&client.endpoints()[0])), script);
            let mut stream = stream.unwrap();
            for number in 0..count {
                assert_eq!(soon(stream.next()).await.unwrap().unwrap(), chunk(number));
            }

            end(&mut call);
            let last = soon(stream.try_next()).await;
            assert_eq!(last.ok(), is_complete.then_some(None), "{name} after {count} chunks");
        }
    }
}
