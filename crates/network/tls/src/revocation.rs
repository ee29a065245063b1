//! Closes accepted connections, and those dialed to peers, whose certificates are revoked later.
//!
//! Invariant: a connection closes only for a serial number in a valid list. That is the serial of a
//! certificate that the other side presented, or of its CA once the CA file no longer has that CA. A
//! trusted CA is exempt because a certificate that it issued may have the same serial number.

use std::io;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, Once, Weak};
use std::task::{self, Poll};
use std::time::Duration;

use aws_lc_rs::digest;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;
use types::locked;

use crate::x509::format_serial;
use crate::{Certificate, Context, pem_file};

/// How often open connections are compared with the list.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Identifies a revocation list. The default stands for no list.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Revocations {
    /// The CRL number; 0 if the list has none.
    pub number: u64,
    /// Seconds since 1970.
    pub issued: i64,
    /// A hash of the revoked serial numbers; 0 if there are none.
    pub digest: u64,
}

/// The serial number, in hexadecimal, of the first certificate of a PEM file.
#[must_use]
pub fn serial_number(file: &[u8]) -> Option<String> {
    pem_file::chain(file).ok().map(|(leaf, _)| format_serial(leaf.serial()))
}

/// The watched connections of a context that has a revocation list.
pub struct Connections {
    open: Mutex<Vec<Connection>>,
    checker: Once,
}

struct Connection {
    /// The caller's address, or the dialed host.
    remote: String,
    /// The serial numbers of the presented certificates.
    serials: Vec<Vec<u8>>,
    /// The CAs that were trusted at the handshake and are named as an issuer.
    authorities: Vec<Certificate>,
    /// A message makes the stream fail. The channel closes when the stream is dropped.
    close: oneshot::Sender<()>,
}

impl Connections {
    pub const fn new() -> Self {
        Self { open: Mutex::new(Vec::new()), checker: Once::new() }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Connection>> {
        locked(&self.open)
    }
}

impl Context {
    /// Reads the revocation list again, closes the connections that it revokes, and identifies the
    /// list.
    #[must_use]
    pub fn revocations(&self) -> Revocations {
        let Some(file) = &self.crl else { return Revocations::default() };
        let (list, _) = file.reload(&*self.disk);
        self.close_revoked();

        let hashes = list.serials.iter().map(|serial| {
            let hash = digest::digest(&digest::SHA256, serial);
            hash.as_ref().first_chunk().copied().map_or(0, u64::from_be_bytes)
        });
        let digest = hashes.fold(0, u64::wrapping_add);
        Revocations { number: list.number, issued: list.this_update, digest }
    }

    /// Makes `stream` fail once the other side is revoked. `roots` are those of the handshake.
    pub(crate) fn close_on_revocation<S>(
        self: &Arc<Self>,
        stream: &mut Revocable<S>,
        remote: &str,
        presented: &[Certificate],
        roots: &[Certificate],
    ) {
        if self.crl.is_none() {
            return;
        }

        let is_issuer =
            |root: &&Certificate| presented.iter().any(|it| it.raw_issuer() == root.raw_subject());
        let authorities = roots.iter().filter(is_issuer).cloned().collect();
        let serials = presented.iter().map(|it| it.serial().to_vec()).collect();

        let remote = remote.to_owned();
        let (close, closed) = oneshot::channel();
        stream.state = State::Watched(closed);
        self.connections.lock().push(Connection { remote, serials, authorities, close });
        self.connections.checker.call_once(|| {
            tokio::spawn(check_periodically(Arc::downgrade(self)));
        });
    }

    /// Blocks on the file system.
    fn close_revoked(&self) {
        let Some(file) = &self.crl else { return };
        let (list, _) = file.reload(&*self.disk);
        let roots = self.reload_roots();

        let is_retired = |ca: &Certificate| {
            list.contains(ca) && roots.iter().all(|root| root.raw_subject() != ca.raw_subject())
        };
        let is_revoked = |connection: &mut Connection| {
            connection.serials.iter().any(|serial| list.serials.contains(serial))
                || connection.authorities.iter().any(is_retired)
        };

        let mut open = self.connections.lock();
        open.retain(|connection| !connection.close.is_closed());
        let revoked = Vec::from_iter(open.extract_if(.., is_revoked));
        // Logging can block, and new connections need this lock.
        drop(open);

        for Connection { remote, serials, close, .. } in revoked {
            // The connection may have closed in the meantime.
            let _ = close.send(());
            tracing::warn!(
                "remote-addr" = remote.as_str(),
                serial = serials.first().map(|serial| format_serial(serial)),
                "closed a connection because its certificate or CA is revoked"
            );
        }
    }
}

async fn check_periodically(context: Weak<Context>) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(context) = context.upgrade() else { return };
        // A panic has been reported, and the next check starts afresh.
        let _ = tokio::task::spawn_blocking(move || context.close_revoked()).await;
    }
}

/// The socket under a TLS stream. Its reads and writes fail once the other side is revoked, which stops
/// every protocol on it, also after an HTTP upgrade.
#[derive(Debug)]
pub struct Revocable<S> {
    socket: S,
    state: State,
}

#[derive(Debug)]
enum State {
    Unwatched,
    Watched(oneshot::Receiver<()>),
    Revoked,
}

impl<S: Unpin> Revocable<S> {
    pub(crate) const fn new(socket: S) -> Self {
        Self { socket, state: State::Unwatched }
    }

    /// Returns the socket unless the other side is revoked. A later revocation wakes the task.
    fn usable(&mut self, task: &mut task::Context<'_>) -> io::Result<Pin<&mut S>> {
        if let State::Watched(closed) = &mut self.state
            && let Poll::Ready(signal) = Pin::new(closed).poll(task)
        {
            self.state = if signal.is_ok() { State::Revoked } else { State::Unwatched };
        }
        if matches!(self.state, State::Revoked) {
            let reason = "tls: the remote certificate is revoked";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
        }
        Ok(Pin::new(&mut self.socket))
    }
}

impl<S> Deref for Revocable<S> {
    type Target = S;

    fn deref(&self) -> &S {
        &self.socket
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Revocable<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        task: &mut task::Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut().usable(task)?.poll_read(task, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Revocable<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        task: &mut task::Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().usable(task)?.poll_write(task, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        task: &mut task::Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().usable(task)?.poll_write_vectored(task, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, task: &mut task::Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().usable(task)?.poll_flush(task)
    }

    fn poll_shutdown(self: Pin<&mut Self>, task: &mut task::Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().usable(task)?.poll_shutdown(task)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::{Wake, Waker};

    use super::*;

    #[derive(Default)]
    struct Woken(AtomicBool);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::SeqCst);
        }
    }

    #[test]
    fn revocation_wakes_and_fails_a_read_of_an_idle_connection() {
        let (socket, _client) = tokio::io::duplex(1);
        let (close, closed) = oneshot::channel();
        let mut stream = Revocable { socket, state: State::Watched(closed) };
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(Arc::clone(&woken));
        let mut read = || {
            let mut task = task::Context::from_waker(&waker);
            let read = Pin::new(&mut stream).poll_read(&mut task, &mut ReadBuf::new(&mut [0]));
            read.map_err(|error| error.kind())
        };
        assert_eq!(read(), Poll::Pending);

        close.send(()).unwrap();
        assert!(woken.0.load(Ordering::SeqCst));
        assert_eq!(read(), Poll::Ready(Err(io::ErrorKind::PermissionDenied)));
    }
}
