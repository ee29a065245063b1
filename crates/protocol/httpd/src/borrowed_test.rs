//! What a borrowed poll of a connection leaves to the runtime.

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::task::{Context, Waker};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use http2::{Exchange, Head};
use hyper::service::service_fn;
use lend::Lendable;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::{mpsc, oneshot, watch};

use crate::linger::Lingering;
use crate::{Address, Limits, Listener, Security, Stream, serve_with_exchanges};

#[tokio::test]
async fn borrowed_poll_reads_no_input() {
    let (mut client, socket) = UnixStream::pair().unwrap();
    client.write_all(b"ab").await.unwrap();
    let (has_read, first_read) = oneshot::channel();
    let (resume, resumed) = oneshot::channel();

    let mut stream = Lingering::new(Stream::Unix(socket));
    let connection = tokio::spawn(Lendable::new(Box::pin(async move {
        has_read.send(stream.read_u8().await?).unwrap();
        resumed.await.unwrap();
        assert!(lend::is_borrowed());
        stream.read_u8().await?;
        assert!(!lend::is_borrowed());
        Ok(())
    })));

    first_read.await.unwrap();
    lend::scope(|| resume.send(()).unwrap());
    connection.await.unwrap().unwrap();
}

/// An exchange that reports each poll: its waker, and whether it was borrowed.
struct Reporting {
    is_brief: bool,
    polls: mpsc::Sender<(Waker, bool)>,
}

impl Exchange for Reporting {
    type Meaning = ();

    fn receive(&mut self, _: &[u8], _: bool) {}

    fn poll(&mut self, _: &mut http2::Connection<()>, _: http2::Stream, context: &mut Context<'_>) {
        let _ = self.polls.try_send((context.waker().clone(), lend::is_borrowed()));
    }

    fn has_started(&self) -> bool {
        true
    }

    fn is_brief(&self) -> bool {
        self.is_brief
    }
}

/// Wakes the requests for `paths` in one scope. Returns whether each of their polls was borrowed.
async fn borrowed_polls(paths: &[&str]) -> Vec<bool> {
    let any = Address::Tcp(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
    let listener = Listener::bind(&any).await.unwrap();
    let Ok(Address::Tcp(address)) = listener.local() else { panic!("no TCP address") };
    let (sender, mut polls) = mpsc::channel(16);
    let handlers = move |_| {
        let polls = sender.clone();
        let open = move |head: Head<'_, ()>| {
            Some(Reporting { is_brief: head.path() == b"/brief", polls: polls.clone() })
        };
        let unused = |_| async { Ok::<_, Infallible>(Response::new(Full::new(Bytes::new()))) };
        (service_fn(unused), open)
    };
    let (_stop, stopped) = watch::channel(false);
    let limits = Limits::default();
    tokio::spawn(serve_with_exchanges(listener, Security::Plain, handlers, limits, stopped));

    let socket = TcpStream::connect(address).await.unwrap();
    let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let mut requests = Vec::new();
    let mut wakers = Vec::new();
    for path in paths {
        let request = Request::get(format!("http://host{path}")).body(()).unwrap();
        client = client.ready().await.unwrap();
        requests.push(client.send_request(request, true).unwrap());
        wakers.push(polls.recv().await.unwrap().0);
    }

    // The runtime has one thread, so the connection is idle after these.
    for _ in 0..8 {
        tokio::task::yield_now().await;
    }
    lend::scope(|| wakers.into_iter().for_each(Waker::wake));
    let mut borrowed = Vec::new();
    for _ in paths {
        borrowed.push(polls.recv().await.unwrap().1);
    }
    borrowed
}

#[tokio::test]
async fn borrowed_turn_polls_only_a_few_exchanges_that_are_all_brief() {
    assert_eq!(borrowed_polls(&["/brief"; 4]).await, [true; 4]);
    assert_eq!(borrowed_polls(&["/brief"; 5]).await, [false; 5]);
    assert_eq!(borrowed_polls(&["/brief", "/long"]).await, [false; 2]);
}
