//! The API servers that clients can reach.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use api::{Server, Settings};
use auth::password::Cost;
use node::Node;

use crate::machine::Machine;

/// A handle to one running member.
#[derive(Clone)]
pub struct ServerHandle {
    /// The machine number.
    pub number: usize,
    /// The process number on that machine.
    pub process: u64,
    /// The member's API server.
    pub server: Arc<Server>,
    /// The member's node.
    pub node: Node,
}

/// The reachable members, by machine number.
#[derive(Default)]
pub struct Servers(Mutex<BTreeMap<usize, ServerHandle>>);

impl Servers {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<usize, ServerHandle>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn register(&self, machine: &Machine, node: &Node) {
        let Machine { number, process, options, .. } = machine;
        let (number, process) = (*number, *process);
        let settings = Settings {
            txn_ops_max: 128,
            request_bytes_max: options.settings.request_bytes_max,
            bcrypt_cost: Cost::MIN,
            election: options.settings.election,
        };
        let server = Arc::new(Server::new(node.clone(), settings));
        let handle = ServerHandle { number, process, server, node: node.clone() };
        self.lock().insert(number, handle);
    }

    pub(crate) fn unregister(&self, number: usize) {
        // Drop after unlocking, because this may be the last reference to the member.
        let gone = self.lock().remove(&number);
        drop(gone);
    }

    /// A member, if it is running.
    #[must_use]
    pub fn get(&self, number: usize) -> Option<ServerHandle> {
        self.lock().get(&number).cloned()
    }

    /// All running members.
    #[must_use]
    pub fn all(&self) -> Vec<ServerHandle> {
        self.lock().values().cloned().collect()
    }

    /// Whether the handle's process is still running.
    #[must_use]
    pub fn is_running(&self, handle: &ServerHandle) -> bool {
        self.lock().get(&handle.number).is_some_and(|now| now.process == handle.process)
    }
}
