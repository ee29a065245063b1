//! Dials a host's addresses in parallel, as in RFC 8305, so that one that drops packets costs only
//! a short delay.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;

use crate::{Stream, resolve};

/// How long a dial may be pending before the next address is dialed in parallel.
const DIAL_STAGGER: Duration = Duration::from_millis(250);

/// Connects to a host name or IP address.
///
/// # Errors
/// As [`resolve`] and [`race`].
pub async fn connect(host: &str, port: u16) -> io::Result<Stream> {
    race(resolve(host, port).await?, None).await
}

/// Connects to the first address that accepts. Those in the family of `source` are dialed from it,
/// if this host has that address.
///
/// # Errors
/// Once all addresses have failed: a refusal if there was one, and otherwise the last failure. Only
/// a refusal shows that the host is up and the server is not.
pub async fn race(addresses: Vec<SocketAddr>, source: Option<IpAddr>) -> io::Result<Stream> {
    Stream::new(first_connection(addresses, source).await?)
}

/// Dials the addresses with staggered starts, and returns the first connection that succeeds.
async fn first_connection(
    addresses: Vec<SocketAddr>,
    source: Option<IpAddr>,
) -> io::Result<TcpStream> {
    if let [address] = addresses[..] {
        return connect_from(source, address).await;
    }

    let mut addresses = alternate_families(addresses).into_iter();
    let mut attempts = JoinSet::new();
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "no such host");
    loop {
        if let Some(address) = addresses.next() {
            attempts.spawn(connect_from(source, address));
        }

        // The next address is dialed after a failure, or once the stagger has passed.
        let Ok(attempt) = tokio::time::timeout(DIAL_STAGGER, attempts.join_next()).await else {
            continue;
        };
        // No dial is pending and no address is left.
        let Some(attempt) = attempt else { return Err(failure) };
        match attempt.map_err(io::Error::other).flatten() {
            Ok(stream) => return Ok(stream),
            Err(_) if failure.kind() == io::ErrorKind::ConnectionRefused => {}
            Err(error) => failure = error,
        }
    }
}

async fn connect_from(source: Option<IpAddr>, address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if let Some(source) = source.filter(|source| source.is_ipv4() == address.is_ipv4()) {
        // Behind NAT, the address belongs to another host. The kernel then chooses the source.
        let _ = socket.bind(SocketAddr::new(source, 0));
    }
    socket.connect(address).await
}

/// Lets IPv6 and IPv4 take turns, since a fault often affects a whole family.
fn alternate_families(mut addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    for next in 1..addresses.len() {
        let was_ipv4 = addresses[next - 1].is_ipv4();
        if let Some(other) = addresses[next..].iter().position(|it| it.is_ipv4() != was_ipv4) {
            addresses[next..=next + other].rotate_right(1);
        }
    }
    addresses
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs 127.0.0.2")]
    async fn dial_uses_the_first_reachable_address() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let open = listener.local_addr().unwrap();
        let addresses = resolve("localhost", open.port()).await.unwrap();
        assert!(addresses.contains(&open), "{addresses:?}");
        let reserved = harness::Port::take().unwrap();
        let closed = SocketAddr::from(([127, 0, 0, 1], reserved.number()));
        let source = IpAddr::from([127, 0, 0, 2]);
        let stream = first_connection(vec![closed, open], Some(source)).await.unwrap();
        assert_eq!(stream.local_addr().unwrap().ip(), source);
        assert_eq!(stream.peer_addr().unwrap(), open);
        let refused = first_connection(vec![closed, closed], None).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        assert_eq!(
            first_connection(Vec::new(), None).await.unwrap_err().kind(),
            io::ErrorKind::NotFound
        );
        let zoned = resolve("::1", 1).await.unwrap();
        assert_eq!(zoned, ["[::1]:1".parse().unwrap()]);
    }

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs the loopback's broadcast address")]
    async fn address_without_a_route_does_not_hide_a_refusal() {
        let reserved = harness::Port::take().unwrap();
        let closed = SocketAddr::from(([127, 0, 0, 1], reserved.number()));
        let unroutable = SocketAddr::from(([127, 255, 255, 255], reserved.number()));
        for (addresses, expected) in [
            ([unroutable, unroutable], io::ErrorKind::NetworkUnreachable),
            ([unroutable, closed], io::ErrorKind::ConnectionRefused),
            ([closed, unroutable], io::ErrorKind::ConnectionRefused),
        ] {
            let error = first_connection(addresses.to_vec(), None).await.unwrap_err();
            assert_eq!(error.kind(), expected, "{addresses:?}");
        }
    }

    #[tokio::test]
    async fn source_that_cannot_be_bound_is_left_to_the_kernel() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let open = listener.local_addr().unwrap();
        let foreign = IpAddr::from([203, 0, 113, 77]);
        let stream = race(vec![open], Some(foreign)).await.unwrap();
        assert_eq!(stream.source(), Some(open.ip()));
    }

    #[test]
    fn families_alternate_and_keep_their_order() {
        let all = ["[::1]:1", "[::1]:2", "[::1]:3", "[::1]:4", "127.0.0.1:5", "127.0.0.1:6"];
        let ordered = alternate_families(all.map(|it| it.parse().unwrap()).into());
        assert_eq!(ordered.iter().map(SocketAddr::port).collect::<Vec<_>>(), [1, 5, 2, 6, 3, 4]);
    }
}
