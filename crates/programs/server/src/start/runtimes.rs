//! The tokio runtimes of a server. Raft traffic has its own, so that a long read on a client thread
//! cannot delay heartbeats and cost the cluster its leader.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};

/// A busy client thread looks for input after this many task polls. A poll is a whole pass of a
/// connection, so with tokio's 61 a new request would wait for thousands of others to be served.
const EVENT_INTERVAL: u32 = 5;

/// The two runtimes of an instance.
pub struct Runtimes {
    /// Serves clients and runs the member's background tasks.
    pub clients: Runtime,
    /// Carries raft messages, and the brief work that follows from them.
    pub peers: Runtime,
}

impl Runtimes {
    /// Starts the threads of a server that has this much memory.
    ///
    /// # Errors
    /// If the operating system cannot create a thread, or `TOKIO_WORKER_THREADS` is invalid.
    pub fn start(memory_bytes: u64) -> io::Result<Self> {
        Ok(Self {
            clients: Builder::new_multi_thread()
                .worker_threads(crate::threads::client_threads(memory_bytes)?)
                .thread_stack_size(node::THREAD_STACK_BYTES)
                .event_interval(EVENT_INTERVAL)
                .enable_all()
                .build()?,
            peers: Builder::new_multi_thread()
                .worker_threads(1)
                .thread_name("peers")
                // It applies entries inline, and writes their responses.
                .thread_stack_size(node::THREAD_STACK_BYTES)
                .enable_all()
                .build()?,
        })
    }

    /// Drops all tasks. Waits at most `timeout` for each runtime's blocking tasks.
    pub fn shut_down(self, timeout: Duration) {
        self.clients.shutdown_timeout(timeout);
        self.peers.shutdown_timeout(timeout);
    }
}

/// Polls a future in the context of another runtime, which then drives the sockets that it opens.
pub async fn within<F: Future>(runtime: &Handle, future: F) -> F::Output {
    let mut future = pin!(future);
    poll_fn(|context| {
        let _entered = runtime.enter();
        future.as_mut().poll(context)
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;

    use harness::{Folder, Port, http_get};

    use super::*;
    use crate::Environment;
    use crate::start::instance::Instance;

    #[test]
    fn raft_is_served_while_all_client_threads_are_busy() {
        let folder = Folder::new("runtimes").unwrap();
        let client = Port::take().unwrap();
        let peer = Port::take().unwrap();
        let config = config::from_flags([
            format!("--data-dir={}", folder.path().join("data").display()),
            format!("--listen-client-urls={}", client.url()),
            format!("--advertise-client-urls={}", client.url()),
            format!("--listen-peer-urls={}", peer.url()),
            format!("--initial-advertise-peer-urls={}", peer.url()),
            format!("--initial-cluster=default={}", peer.url()),
        ])
        .unwrap();
        let clients = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let runtimes = Runtimes { clients, ..Runtimes::start(0).unwrap() };
        let environment = Environment::default();
        let repair_began = std::sync::Arc::default();
        let peer_wait = std::sync::Arc::default();
        let starting = Instance::start(
            &config,
            &environment,
            runtimes.peers.handle(),
            &repair_began,
            &peer_wait,
        );
        let instance = runtimes.clients.block_on(starting).unwrap();
        let (busy, is_busy) = sync_channel(1);
        let (release, released) = sync_channel::<()>(1);
        runtimes.clients.spawn(async move {
            busy.send(()).unwrap();
            let _ = released.recv();
        });
        is_busy.recv().unwrap();
        let response = http_get(peer.number(), "/raft/probing");
        release.send(()).unwrap();
        assert_eq!(response.unwrap().status, 200);
        runtimes.clients.block_on(instance.abort());
    }
}
