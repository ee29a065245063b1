//! A member inside the caller's process, with its ports, its data directory and a client.

mod builder;
mod directory;
mod error;
mod member;
mod ports;

use std::path::Path;

use client::Client;

pub use builder::ServerBuilder;
pub use error::ServerError;
use member::Member;

/// A running member. It has its own threads, so it works with any tokio runtime.
///
/// Dropping it closes its connections at once, and blocks until it has released its ports and its
/// data directory. Acknowledged writes are kept. [`shutdown`](Self::shutdown) stops it gracefully.
#[derive(Debug)]
#[must_use = "dropping the server stops it"]
pub struct Server {
    client: Client,
    member: Member,
}

impl Server {
    /// The default settings: a single member on free loopback ports, with a temporary directory.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let server = oxetcd::Server::builder().flag("max-txn-ops", 256).start().await?;
    ///
    /// let client = server.client();
    /// client.put("greeting", "hello").await?;
    /// assert_eq!(client.get("greeting").await?.kvs[0].value, "hello");
    ///
    /// server.shutdown().await?;
    /// # Ok(()) }
    /// ```
    pub fn builder() -> ServerBuilder {
        ServerBuilder::default()
    }

    /// A client that is connected to this member.
    #[must_use]
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// The URLs on which the member listens for clients, such as `http://127.0.0.1:41023`.
    #[must_use]
    pub fn client_urls(&self) -> Vec<String> {
        member::strings(&self.member.config.listen_client_urls)
    }

    /// The URLs on which the member listens for peers.
    #[must_use]
    pub fn peer_urls(&self) -> Vec<String> {
        member::strings(&self.member.config.listen_peer_urls)
    }

    /// The bound URLs of the flag `listen-client-http-urls`; none by default.
    #[must_use]
    pub fn client_http_urls(&self) -> Vec<String> {
        member::strings(&self.member.config.listen_client_http_urls)
    }

    /// The bound URLs of the flag `listen-metrics-urls`; none by default.
    #[must_use]
    pub fn metrics_urls(&self) -> Vec<String> {
        member::strings(&self.member.config.listen_metrics_urls)
    }

    /// The caller's data directory, or the temporary one, which is removed with the server.
    #[must_use]
    pub fn data_dir(&self) -> &Path {
        &self.member.config.data_dir
    }

    /// Waits until the member stops by itself: after a fatal error, or its removal from the cluster.
    ///
    /// # Errors
    /// The fatal error, if there was one.
    pub async fn stopped(&self) -> Result<(), ServerError> {
        Ok(self.member.handle.stopped().await?)
    }

    /// Transfers leadership, lets calls in flight finish, and stops the member. When this returns,
    /// the ports and the data directory can be used again.
    ///
    /// # Errors
    /// If the member has failed, now or earlier.
    pub async fn shutdown(self) -> Result<(), ServerError> {
        // A graceful stop waits for clients, so the server's own client goes first.
        drop(self.client);
        Ok(self.member.handle.stop().await?)
    }
}
