//! Each event that ends a wait must wake a waiter that is already asleep.

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use http_body_util::Empty;
use hyper::service::service_fn;
use service::Outage;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::{Semaphore, watch};

use crate::descriptors::Occupancy;
use crate::half_close::HalfClose;
use crate::linger::Lingering;
use crate::multiplex::HttpService;
use crate::{Address, Availability, Descriptors, Limits, Listener, Security, Stream, serve};

const DEADLINE: Duration = Duration::from_secs(60);

/// Runs a future until it waits. The set polls it again only if its waker is called.
#[track_caller]
pub(crate) fn asleep<F: Future>(future: F) -> FuturesUnordered<F> {
    let mut waiter = FuturesUnordered::from_iter([future]);
    assert!(waiter.next().now_or_never().is_none(), "it does not wait");
    waiter
}

/// The result of a waiter, if it was woken and has finished.
pub(crate) fn result_now<F: Future>(waiter: &mut FuturesUnordered<F>) -> Option<F::Output> {
    waiter.next().now_or_never().flatten()
}

async fn result<F: Future>(mut waiter: FuturesUnordered<F>) -> F::Output {
    tokio::time::timeout(DEADLINE, waiter.next()).await.expect("it is still asleep").unwrap()
}

#[test]
fn change_of_service_wakes_only_the_waiter_for_that_state() {
    let (outage, receiver) = watch::channel(Some(Outage::NotReady));
    let availability = Availability::new(receiver, |_| true);

    let mut in_service = asleep(availability.clone().in_service());
    outage.send_replace(Some(Outage::Unconfirmed));
    assert_eq!(result_now(&mut in_service), None);
    outage.send_replace(None);
    assert_eq!(result_now(&mut in_service), Some(()));

    let mut out_of_service = asleep(availability.clone().out_of_service());
    outage.send_replace(Some(Outage::Diverged));
    assert_eq!(result_now(&mut out_of_service), Some(()));

    let mut in_service = asleep(availability.in_service());
    drop(outage);
    assert_eq!(result_now(&mut in_service), None, "a member that is gone does not serve");
}

#[tokio::test]
async fn returned_descriptor_wakes_a_listener_of_any_kind() {
    use tls::ListenerKind::{Client, Metrics, Peer};

    for kind in [Client, Peer, Metrics] {
        let descriptors = Descriptors::new(Arc::new(Semaphore::new(1)), kind, 1);
        let acquire = || tokio::task::unconstrained(descriptors.acquire(|| {}));
        let mut held = Vec::from_iter(std::iter::from_fn(|| acquire().now_or_never()));

        // The last is the shared descriptor. The first is from the reserve, if this kind uses it.
        for position in [held.len() - 1, 0] {
            let mut waiter = asleep(acquire());
            held[position] = None;
            held[position] = result_now(&mut waiter).expect("it is still asleep");
        }
    }
}

#[tokio::test]
async fn full_listener_for_clients_wakes_one_that_holds_shared_descriptors() {
    let shared = Arc::new(Semaphore::new(0));
    let peers = Descriptors::new(Arc::clone(&shared), tls::ListenerKind::Peer, 1);
    let clients = Descriptors::new(shared, tls::ListenerKind::Client, 1);
    let mut reclaimed = asleep(Descriptors::reclaimed(Some(&peers), usize::MAX));

    assert!(clients.acquire_for_probe(&mut Occupancy::HasRoom).await.is_some());
    assert_eq!(result_now(&mut reclaimed), Some(()));
}

#[tokio::test]
async fn stop_wakes_a_listener_that_waits_for_a_client_or_for_a_permit() {
    let events: [fn(&mut watch::Sender<bool>); 2] =
        [|stop| _ = stop.send_replace(true), |stop| drop(std::mem::take(stop))];
    for event in events {
        for permits in [0, 1] {
            let any = Address::Tcp(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
            let listener = Listener::bind(&any).await.unwrap();
            let service = |_| {
                service_fn(|_| async {
                    Ok::<_, Infallible>(http::Response::new(Empty::<Bytes>::new()))
                })
            };
            let connections = Some(Arc::new(Semaphore::new(permits)));
            let limits = Limits { connections, ..Limits::default() };
            let (mut stop, stopped) = watch::channel(false);

            let serving = asleep(serve(listener, Security::Plain, service, limits, stopped));
            event(&mut stop);
            result(serving).await;
        }
    }
}

#[tokio::test]
async fn clients_close_wakes_a_lingering_shutdown() {
    let (mut client, socket) = UnixStream::pair().unwrap();
    let mut stream = Lingering::new(Stream::Unix(socket));
    stream.timeout = 2 * DEADLINE;

    let shutdown = asleep(stream.shutdown());
    assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
    drop(client);
    result(shutdown).await.unwrap();
}

#[tokio::test]
async fn flushed_response_wakes_a_check_whose_client_has_half_closed() {
    let mut half_close = HalfClose::default();
    let service: HttpService = Box::new(|_| Box::pin(async { http::Response::default() }));
    let service = half_close.track(service);
    let request = http::Request::get("/metrics").body(crate::multiplex::empty_body()).unwrap();
    let response = service(request);

    // As in hyper, one task reads and flushes, and it polls the read first.
    let (flush, flushed) = watch::channel(false);
    let mut flushed = Box::pin(async move { flushed.clone().changed().await }.fuse());
    let mut connection = asleep(std::future::poll_fn(|context| {
        let released = half_close.poll_release(context);
        if flushed.as_mut().poll(context).is_ready() {
            half_close.on_flushed(context);
        }
        released
    }));

    response.await;
    flush.send_replace(true);
    let released = result_now(&mut connection).or_else(|| result_now(&mut connection));
    assert_eq!(released, Some(()));
}
