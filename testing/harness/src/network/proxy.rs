//! A TCP proxy that delays or throttles traffic, and preserves byte order.

use anyhow::{Context, Result, bail};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketType, sockopt};
use std::io::{Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The size of one read.
const CHUNK_BYTES_MAX: usize = 64 << 10;

/// Chunks in flight in one direction of a connection before the sender blocks.
const CHUNKS_MAX: usize = 256;

/// The receive buffer of a throttled connection, which is the link's queue. The kernel's own choice
/// grows to many megabytes.
const THROTTLED_QUEUE_BYTES: usize = 128 << 10;

/// The timeout of one connection attempt, and the number of attempts.
const CONNECT_MAX: Duration = Duration::from_millis(300);
const CONNECT_TRIES: u32 = 40;

/// The delay and the bandwidth in one direction of a link.
#[derive(Debug)]
pub struct LinkDelay {
    delay_us: AtomicU64,
    jitter_us: AtomicU64,
    random: AtomicU64,
    /// 0 for no limit.
    bits_per_second: AtomicU64,
}

impl LinkDelay {
    /// Starts without delay; `seed` determines the jitter.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        let (delay_us, jitter_us) = (AtomicU64::new(0), AtomicU64::new(0));
        Self {
            delay_us,
            jitter_us,
            random: AtomicU64::new(seed),
            bits_per_second: AtomicU64::new(0),
        }
    }

    /// Delays each later chunk by `delay` plus up to `jitter`.
    pub fn set(&self, delay: Duration, jitter: Duration) {
        let us = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.delay_us.store(us(delay), Ordering::Relaxed);
        self.jitter_us.store(us(jitter), Ordering::Relaxed);
    }

    /// Removes the delay.
    pub fn clear(&self) {
        self.set(Duration::ZERO, Duration::ZERO);
    }

    /// Limits the bandwidth of each connection. Those that are opened later also have a short queue.
    pub fn throttle(&self, bits_per_second: u64) {
        self.bits_per_second.store(bits_per_second, Ordering::Relaxed);
    }

    /// How long `bytes` occupy the link.
    fn transmission(&self, bytes: usize) -> Duration {
        let rate = self.bits_per_second.load(Ordering::Relaxed);
        Duration::from_nanos((bytes as u64 * 8_000_000_000).checked_div(rate).unwrap_or(0))
    }

    fn next(&self) -> Duration {
        let jitter = self.jitter_us.load(Ordering::Relaxed);
        let more = if jitter == 0 { 0 } else { self.random() % jitter };
        Duration::from_micros(self.delay_us.load(Ordering::Relaxed) + more)
    }

    /// SplitMix64.
    fn random(&self) -> u64 {
        let step = 0x9e37_79b9_7f4a_7c15;
        let mut z = self.random.fetch_add(step, Ordering::Relaxed).wrapping_add(step);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

/// Where a connection is forwarded to.
#[derive(Clone, Debug)]
pub struct Route {
    /// The address to connect to.
    pub target: SocketAddr,
    /// The address to connect from.
    pub source: IpAddr,
    /// The delay from the client to the target.
    pub forward: Arc<LinkDelay>,
    /// The delay from the target to the client.
    pub back: Arc<LinkDelay>,
}

/// A listening proxy. Dropping it closes the listener and all connections.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    stopped: AtomicBool,
    open: Mutex<Vec<TcpStream>>,
}

impl Proxy {
    /// Listens on `address`. `route` maps a client's address to its route; `None` refuses the
    /// connection.
    ///
    /// # Errors
    /// If the address cannot be bound.
    pub fn start(
        address: SocketAddr,
        route: impl Fn(SocketAddr) -> Option<Route> + Send + 'static,
    ) -> Result<Self> {
        let listener =
            TcpListener::bind(address).with_context(|| format!("listen at {address}"))?;
        let shared = Arc::new(Shared::default());
        let for_thread = Arc::clone(&shared);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                if for_thread.stopped.load(Ordering::Relaxed) {
                    return;
                }
                let Ok(stream) = stream else { continue };
                if let Some(route) = stream.peer_addr().ok().and_then(&route) {
                    let shared = Arc::clone(&for_thread);
                    std::thread::spawn(move || {
                        // If the target is unreachable, the client sees its connection close.
                        let _ = relay(stream, &route, &shared);
                    });
                }
            }
        });
        Ok(Self { address, shared })
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.shared.stopped.store(true, Ordering::Relaxed);
        let mut open = self.shared.open.lock().unwrap_or_else(PoisonError::into_inner);
        for stream in open.drain(..) {
            let _ = stream.shutdown(Shutdown::Both);
        }
        // Wakes the accept loop so that it exits.
        let _ = TcpStream::connect_timeout(&self.address, Duration::from_secs(1));
    }
}

/// Relays data between the client and the target until either connection closes.
fn relay(client: TcpStream, route: &Route, shared: &Shared) -> Result<()> {
    let server = connect(route)?;
    client.set_nodelay(true).context("set an option")?;
    server.set_nodelay(true).context("set an option")?;
    let copy = |stream: &TcpStream| stream.try_clone().context("copy a socket's handle");
    {
        let mut open = shared.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.extend([copy(&client)?, copy(&server)?]);
    }
    let forward = (copy(&client)?, copy(&server)?, Arc::clone(&route.forward));
    let back = (copy(&server)?, copy(&client)?, Arc::clone(&route.back));
    let threads = [forward, back].map(|(from, to, link_delay)| {
        let (sender, receiver) = sync_channel(CHUNKS_MAX);
        let reader = std::thread::spawn(move || read_chunks(from, &sender, &link_delay));
        (reader, std::thread::spawn(move || write_chunks(to, &receiver)))
    });
    for (reader, writer) in threads {
        let _ = (reader.join(), writer.join());
    }
    let ends = [client.peer_addr().ok(), server.peer_addr().ok()];
    let mut open = shared.open.lock().unwrap_or_else(PoisonError::into_inner);
    open.retain(|stream| {
        let other = stream.peer_addr().ok();
        other.is_some() && !ends.contains(&other)
    });
    Ok(())
}

/// Retries with short timeouts. Otherwise, after a temporary cut, the kernel's SYN backoff here
/// would add to the client's own, and the client would wait longer than without a proxy.
fn connect(route: &Route) -> Result<TcpStream> {
    for _ in 0..CONNECT_TRIES {
        match attempt(route) {
            Err(Errno::INPROGRESS | Errno::AGAIN) => {}
            outcome => return outcome.context("connect"),
        }
    }
    bail!("connecting to {} timed out", route.target)
}

fn attempt(route: &Route) -> rustix::io::Result<TcpStream> {
    let family = if route.source.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let socket = rustix::net::socket(family, SocketType::STREAM, None)?;
    rustix::net::bind(&socket, &SocketAddr::from((route.source, 0)))?;
    // The send timeout also bounds `connect`.
    sockopt::set_socket_timeout(&socket, sockopt::Timeout::Send, Some(CONNECT_MAX))?;
    rustix::net::connect(&socket, &route.target)?;
    sockopt::set_socket_timeout(&socket, sockopt::Timeout::Send, None)?;
    Ok(TcpStream::from(socket))
}

/// Bytes and the time at which to deliver them.
type Chunk = (Instant, Vec<u8>);

fn read_chunks(mut from: TcpStream, to: &SyncSender<Chunk>, link_delay: &LinkDelay) {
    let mut buffer = vec![0; CHUNK_BYTES_MAX];
    if link_delay.bits_per_second.load(Ordering::Relaxed) > 0 {
        // Linux limits the size instead of failing.
        let _ = sockopt::set_socket_recv_buffer_size(&from, THROTTLED_QUEUE_BYTES);
    }
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        // Not reading meanwhile gives the sender backpressure, as a slow link does.
        std::thread::sleep(link_delay.transmission(count));
        let due = Instant::now() + link_delay.next();
        if to.send((due, buffer[..count].to_vec())).is_err() {
            break;
        }
    }
    // Later data would never be read.
    let _ = from.shutdown(Shutdown::Read);
}

fn write_chunks(mut to: TcpStream, from: &Receiver<Chunk>) {
    while let Ok((due, chunk)) = from.recv() {
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        if to.write_all(&chunk).is_err() {
            // Close the other direction too.
            let _ = to.shutdown(Shutdown::Both);
            return;
        }
    }
    let _ = to.shutdown(Shutdown::Write);
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    /// An echo server behind a proxy.
    fn echo_behind_proxy() -> (Proxy, Arc<LinkDelay>, TcpStream) {
        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let server = TcpListener::bind(any).unwrap();
        let target = server.local_addr().unwrap();
        std::thread::spawn(move || {
            let (mut stream, _) = server.accept().unwrap();
            let mut copy = stream.try_clone().unwrap();
            std::io::copy(&mut stream, &mut copy).unwrap();
            let _ = copy.shutdown(Shutdown::Write);
        });
        let link_delay = Arc::new(LinkDelay::new(1));
        let (forward, back) = (Arc::clone(&link_delay), Arc::new(LinkDelay::new(2)));
        let route = Route { target, source: IpAddr::from(Ipv4Addr::LOCALHOST), forward, back };
        let port = crate::Port::take().unwrap();
        let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, port.number()));
        let proxy = Proxy::start(listen, move |_| Some(route.clone())).unwrap();
        let stream = TcpStream::connect(listen).unwrap();
        stream.set_nodelay(true).unwrap();
        (proxy, link_delay, stream)
    }

    fn round_trip_time(stream: &mut TcpStream) -> Duration {
        let start = Instant::now();
        stream.write_all(b"ping").unwrap();
        let mut reply = [0; 4];
        stream.read_exact(&mut reply).unwrap();
        assert_eq!(&reply, b"ping");
        start.elapsed()
    }

    #[test]
    fn bytes_are_delayed() {
        let (_proxy, link_delay, mut stream) = echo_behind_proxy();
        round_trip_time(&mut stream);
        link_delay.set(Duration::from_millis(150), Duration::from_millis(100));
        for _ in 0..3 {
            assert!(round_trip_time(&mut stream) >= Duration::from_millis(150));
        }
        link_delay.clear();
        crate::poll::until("a round trip without the delay", || {
            round_trip_time(&mut stream) < Duration::from_millis(100)
        });
    }

    #[test]
    fn throttled_bytes_take_their_transmission_time() {
        let (_proxy, link_delay, mut stream) = echo_behind_proxy();
        link_delay.throttle(320);
        assert!(round_trip_time(&mut stream) >= Duration::from_millis(100));
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's backlog")]
    fn connect_retries_while_the_backlog_is_full() {
        let socket = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
        rustix::net::bind(&socket, &SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).unwrap();
        rustix::net::listen(&socket, 0).unwrap();
        let listener = TcpListener::from(socket);
        let route = Route {
            target: listener.local_addr().unwrap(),
            source: IpAddr::from(Ipv4Addr::LOCALHOST),
            forward: Arc::new(LinkDelay::new(1)),
            back: Arc::new(LinkDelay::new(2)),
        };
        let mut waiting = Vec::new();
        let refusal = loop {
            match attempt(&route) {
                Ok(stream) => waiting.push(stream),
                Err(error) => break error,
            }
        };
        assert_eq!(refusal, Errno::INPROGRESS);
        let connecting = std::thread::spawn(move || connect(&route).unwrap());
        for _ in 0..=waiting.len() {
            listener.accept().unwrap();
        }
        connecting.join().unwrap();
    }

    #[test]
    fn half_close_is_forwarded() {
        let (_proxy, _, mut stream) = echo_behind_proxy();
        stream.write_all(b"last").unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        let mut reply = Vec::new();
        stream.read_to_end(&mut reply).unwrap();
        assert_eq!(reply, b"last");
    }

    #[test]
    fn dropping_the_proxy_closes_its_connections() {
        let (proxy, _, mut stream) = echo_behind_proxy();
        round_trip_time(&mut stream);
        drop(proxy);
        let mut rest = Vec::new();
        assert!(matches!(stream.read_to_end(&mut rest), Ok(0) | Err(_)));
    }
}
