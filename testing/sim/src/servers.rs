//! The API servers that clients can reach.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use api::{Quotas, Server, Settings};
use auth::password::Cost;
use node::Node;
use types::locked;

use crate::audit_logs::AuditLogs;
use crate::kernel::Kernel;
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
    /// The member's quotas on prefixes.
    pub quotas: Option<Arc<Quotas>>,
}

/// The reachable members, by machine number.
#[derive(Default)]
pub struct Servers {
    handles: Mutex<BTreeMap<usize, ServerHandle>>,
    /// Set if the members run with an audit log and quotas.
    audit_logs: OnceLock<AuditLogs>,
    /// Those of each machine's process, which keeps them while it is unreachable.
    quotas: Mutex<BTreeMap<usize, Weak<Quotas>>>,
}

impl Servers {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<usize, ServerHandle>> {
        self.handles.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives the processes that start from now on an audit log and quotas.
    pub(crate) fn enable_audit_and_quotas(&self) -> &AuditLogs {
        self.audit_logs.get_or_init(AuditLogs::default)
    }

    /// Registers a new process.
    pub(crate) fn start(&self, kernel: &Kernel, machine: &Machine, node: &Node) {
        if let Some(logs) = self.audit_logs.get() {
            logs.start(kernel, machine, node);
            let quotas = crate::quotas::start(kernel, machine, node);
            locked(&self.quotas).insert(machine.number, Arc::downgrade(&quotas));
        }
        self.register(machine, node);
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
        let quotas = locked(&self.quotas).get(&number).and_then(Weak::upgrade);
        let server = Server::new(node.clone(), settings).with_quotas(quotas.clone());
        // All simulated lists are short, but writes and compactions must also fall between chunks.
        let server = Arc::new(if number == 1 { server } else { server.with_chunk_bytes_max(256) });
        let handle = ServerHandle { number, process, server, node: node.clone(), quotas };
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
