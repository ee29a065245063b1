//! TLS for connections to members: the certificates, the dial, and why a dial failed.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, ready};

use env::{RealClock, RealDisk};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use types::locked;

/// Trusted roots and an optional client certificate. Clones share them.
///
/// `https://` and `unixs://` endpoints always use TLS and `http://` endpoints never do. Endpoints
/// without a scheme and `unix://` endpoints use it if the client was given a `Tls`.
#[derive(Clone)]
pub struct Tls {
    pub(crate) context: Arc<tls::Context>,
    /// The cause of the latest failed dial, by endpoint; removed when a dial succeeds.
    failures: Arc<Mutex<BTreeMap<String, String>>>,
}

impl Tls {
    /// Reads the files that `options` name. Without a CA file the system's roots are trusted.
    ///
    /// # Errors
    /// Names the file that cannot be used, and the reason.
    pub fn load(options: tls::Options) -> Result<Self, tls::Error> {
        Self::from_pem(tls::Pem::default(), options)
    }

    /// As [`load`](Self::load), with certificates from memory. They take precedence over the files
    /// of `options`, and are never reloaded.
    ///
    /// # Errors
    /// Names the part of `pem` or the file that cannot be used, and the reason.
    pub fn from_pem(pem: tls::Pem, mut options: tls::Options) -> Result<Self, tls::Error> {
        if options.insecure_skip_verify {
            // Scripts pass a placeholder such as /dev/null, which Go accepts.
            options.trusted_ca_file.take_if(|path| path.metadata().is_ok_and(|it| it.len() == 0));
        }
        let context = tls::Context::load_with_pem(
            options,
            pem,
            Arc::new(RealDisk),
            Arc::new(RealClock::new()),
        )?;
        Ok(Self { context, failures: Arc::default() })
    }

    /// The common name of the client certificate, which a member takes for the name of a user.
    #[must_use]
    pub fn common_name(&self) -> Option<String> {
        self.context.common_name()
    }

    pub(crate) fn connector(&self, protocol: tls::Protocol) -> tls::Connector {
        tls::Connector::new(&self.context, protocol)
    }

    /// The endpoints whose latest dial failed, each with the cause. A [`Client`](crate::Client)
    /// redials until its caller's deadline, so this is what explains that deadline.
    #[must_use]
    pub fn failures(&self) -> BTreeMap<String, String> {
        self.locked_failures().clone()
    }

    pub(crate) fn record(&self, endpoint: &str, failure: Option<&String>) {
        match failure {
            Some(cause) => self.locked_failures().insert(endpoint.to_owned(), cause.clone()),
            None => self.locked_failures().remove(endpoint),
        };
    }

    fn locked_failures(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        locked(&self.failures)
    }

    /// Runs the handshake. `verdict` gets its failure, or later the result of the first read.
    pub(crate) async fn handshake<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
        &self,
        server_name: &str,
        stream: S,
        verdict: watch::Sender<Verdict>,
    ) -> io::Result<Unconfirmed<tls::ClientStream<S>>> {
        let stream = self.connector(tls::Protocol::Http2).connect(server_name, stream).await;
        let stream = stream.inspect_err(|error| _ = verdict.send_replace(refused(error)))?;
        Ok(Unconfirmed { stream, verdict: Some(verdict) })
    }
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Tls").finish_non_exhaustive()
    }
}

/// Whether the server accepted a connection, or the cause of its failure; `None` until known.
pub(crate) type Verdict = Option<Result<(), String>>;

fn refused(error: &io::Error) -> Verdict {
    Some(Err(format!(
        "authentication handshake failed: {}",
        tls::describe(error).unwrap_or_else(|| error.to_string())
    )))
}

/// A stream that reports the result of its first read.
///
/// In TLS 1.3 the client's handshake finishes before the server has checked the client's
/// certificate, so a rejection arrives in place of the first data. Waiting for that read makes the
/// rejection a failed dial, which is safe to retry, rather than a failed call, which may not be.
pub(crate) struct Unconfirmed<S> {
    stream: S,
    verdict: Option<watch::Sender<Verdict>>,
}

impl<S: AsyncRead + Unpin> Unconfirmed<S> {
    /// A write to a server that refused the connection fails with "broken pipe". The alert that
    /// names the cause is still there, so the error is held back until it has been read.
    fn after_write<T>(
        &mut self,
        context: &mut Context<'_>,
        result: io::Result<T>,
    ) -> Poll<io::Result<T>> {
        if result.is_err() && self.verdict.is_some() {
            let _ = ready!(Pin::new(self).poll_read(context, &mut ReadBuf::new(&mut [0])));
        }
        Poll::Ready(result)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Unconfirmed<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buffer.filled().len();
        let result = ready!(Pin::new(&mut self.stream).poll_read(context, buffer));
        if let Some(verdict) = self.verdict.take() {
            verdict.send_replace(match &result {
                Ok(()) if buffer.filled().len() > filled => Some(Ok(())),
                Ok(()) => Some(Err("the server closed the connection".to_owned())),
                Err(error) => refused(error),
            });
        }
        Poll::Ready(result)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Unconfirmed<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let result = ready!(Pin::new(&mut self.stream).poll_write(context, bytes));
        self.after_write(context, result)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = ready!(Pin::new(&mut self.stream).poll_flush(context));
        self.after_write(context, result)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
