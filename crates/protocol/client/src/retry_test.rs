//! The retry rules, against what each kind of failure can have done on the server.

use std::io;

use tokio::io::{AsyncWriteExt, duplex};
use tonic::{ConnectError, Status};

use super::*;

/// What is known about a request that has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fate {
    /// It reached no server, or one that will serve once it has joined.
    Missed,
    /// A member refused it, and another member may serve it.
    Declined,
    /// It may have been executed, and another attempt may succeed.
    Unknown,
    /// Every member would return the same error.
    Final,
}

fn transport(cause: impl std::error::Error + Send + Sync + 'static) -> Error {
    Status::from_error(Box::new(cause)).into()
}

/// The error of a request on stream 1 if the server sends this frame, and closes the connection.
async fn after_frame(kind: u8, stream: u8, words: &[u32]) -> Error {
    const SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];

    let (socket, mut server) = duplex(1 << 16);
    let (mut sender, connection) = h2::client::handshake(socket).await.unwrap();
    let request = http::Request::post("http://member/").body(()).unwrap();
    let (response, _body) = sender.send_request(request, true).unwrap();
    tokio::spawn(connection);
    // The connection's task sends the request.
    tokio::task::yield_now().await;

    let payload = Vec::from_iter(words.iter().flat_map(|word| word.to_be_bytes()));
    let header = [0, 0, payload.len() as u8, kind, 0, 0, 0, 0, stream];
    server.write_all(&[&SETTINGS[..], &header, &payload].concat()).await.unwrap();
    server.shutdown().await.unwrap();
    transport(response.await.unwrap_err())
}

/// The error of a request that hyper had not sent when its connection closed.
async fn still_queued() -> Error {
    let socket = hyper_util::rt::TokioIo::new(duplex(1).0);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(socket).await.unwrap();
    let response = sender.send_request(http::Request::new(String::new()));
    drop(connection);
    transport(response.await.unwrap_err())
}

async fn transport_failures() -> Vec<(Error, Fate)> {
    const RST_STREAM: u8 = 3;
    const GOAWAY: u8 = 7;
    const NO_ERROR: u32 = 0;
    const INTERNAL_ERROR: u32 = 2;

    let refused = io::Error::from(io::ErrorKind::ConnectionRefused);
    vec![
        (transport(ConnectError(refused.into())), Fate::Missed),
        (transport(io::Error::other(dial::liveness::Reconnected)), Fate::Missed),
        (still_queued().await, Fate::Missed),
        // A GOAWAY names the last stream that the server may have processed.
        (after_frame(GOAWAY, 0, &[0, NO_ERROR]).await, Fate::Missed),
        (after_frame(GOAWAY, 0, &[1, NO_ERROR]).await, Fate::Unknown),
        (after_frame(GOAWAY, 0, &[1, INTERNAL_ERROR]).await, Fate::Unknown),
        (after_frame(RST_STREAM, 1, &[NO_ERROR]).await, Fate::Unknown),
        (after_frame(RST_STREAM, 1, &[INTERNAL_ERROR]).await, Fate::Unknown),
        (transport(io::Error::from(io::ErrorKind::ConnectionReset)), Fate::Unknown),
        (transport(io::Error::other("closed")), Fate::Unknown),
    ]
}

fn server_failures() -> Vec<(Error, Fate)> {
    let mut failures = vec![(Status::unavailable("a proxy's text").into(), Fate::Unknown)];
    failures.push((Status::unavailable(proto::error::CUT_OFF).into(), Fate::Missed));
    failures.push((Status::aborted(proto::error::CUT_OFF).into(), Fate::Final));
    for &outage in Outage::ALL {
        let fate = if outage == Outage::Joining { Fate::Missed } else { Fate::Declined };
        failures.push((Status::unavailable(outage.text()).into(), fate));
        // The text alone is no refusal.
        failures.push((Status::aborted(outage.text()).into(), Fate::Final));
    }
    for &known in EtcdError::ALL {
        let fate = match known {
            EtcdError::NotSupportedForLearner => Fate::Declined,
            EtcdError::NoLeader
            | EtcdError::LeaderChanged
            | EtcdError::Stopped
            | EtcdError::Timeout
            | EtcdError::TimeoutDueToLeaderFail
            | EtcdError::TimeoutDueToConnectionLost
            | EtcdError::TimeoutWaitAppliedIndex
            | EtcdError::Unhealthy => Fate::Unknown,
            _ => Fate::Final,
        };
        failures.push((Error::from_known(known), fate));
    }
    failures
}

#[tokio::test]
async fn write_is_repeated_only_if_it_cannot_have_been_executed() {
    for (error, fate) in transport_failures().await.into_iter().chain(server_failures()) {
        for (endpoints, is_balanced) in [(1, false), (1, true), (2, false), (3, true)] {
            let rules = RetryRules { endpoints, is_balanced };
            let repeats_write = rules.may_repeat(Safety::Write, &error);
            let repeats_read = rules.may_repeat(Safety::Read, &error);
            let case = format!("{error:?} with {endpoints} endpoints, balanced: {is_balanced}");

            match fate {
                // A pool with one connection returns some failures of the transport at once.
                Fate::Missed => assert!(repeats_write || !is_balanced, "{case}"),
                Fate::Declined => assert_eq!(repeats_write, endpoints > 1, "{case}"),
                Fate::Unknown => {
                    assert!(!repeats_write, "{case}");
                    assert!(repeats_read || !is_balanced && error.is_from_transport(), "{case}");
                }
                Fate::Final => assert!(!repeats_write && !repeats_read, "{case}"),
            }
            assert!(repeats_read || !repeats_write, "{case}");
        }
    }
}

#[test]
fn call_accepts_refusals_only_until_the_other_endpoints_have_had_their_turn() {
    let accepted = |endpoints, is_balanced| {
        let rules = RetryRules { endpoints, is_balanced };
        (0..100).filter(|attempt| rules.accepts_refusal(*attempt)).count()
    };
    assert_eq!([accepted(1, false), accepted(1, true)], [0, 0]);
    assert_eq!([accepted(3, false), accepted(3, true)], [2, BALANCED_REFUSALS_MAX]);
}
