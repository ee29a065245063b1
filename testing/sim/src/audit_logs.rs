//! The members' audit logs, which must agree with the clients' history. Their destination is
//! memory, so a crash loses no line that was queued.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use audit::Log;
use checker::{AuditedWrites, History, Outcome, Reply};
use proto::etcdserverpb::TxnResponse;
use proto::etcdserverpb::response_op::Response;
use types::locked;

use crate::kernel::Kernel;
use crate::machine::Machine;

const WRITE_INTERVAL: Duration = Duration::from_secs(1);
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// `--audit-reads`: some of the writers' keys.
const READS: &str = "k/003";

/// The log of each process so far, and the lines that were taken from them.
#[derive(Default)]
pub(crate) struct AuditLogs {
    logs: Mutex<Vec<Arc<Log>>>,
    lines: Arc<Mutex<String>>,
}

impl AuditLogs {
    /// Gives a new process its log.
    pub(crate) fn start(&self, kernel: &Kernel, machine: &Machine, node: &node::Node) {
        let log = Log::new(Arc::new(machine.clock.clone()), &machine.name(), &[READS.to_owned()]);
        node.audit_to(&log);
        locked(&self.logs).push(Arc::clone(&log));
        let (node, lines) = (node.clone(), Arc::clone(&self.lines));
        let writer = async move {
            while !node.is_stopping() {
                node.sleep(WRITE_INTERVAL).await;
                log.report_unapplied(APPLY_TIMEOUT);
                write(&log, &lines);
            }
        };
        kernel.spawn(machine.owner(), Box::pin(writer));
    }

    /// Checks that each line lists exactly the events of its revision, and that each acknowledged
    /// change has a line from its member. Returns the number of comparisons with events.
    pub(crate) fn check(&self, history: &History) -> Result<u64, String> {
        locked(&self.logs).iter().for_each(|log| write(log, &self.lines));
        let mut writes = AuditedWrites::default();
        locked(&self.lines).lines().try_for_each(|line| writes.add(line))?;
        for operation in &history.operations {
            let Outcome::Done { header, reply, .. } = &operation.outcome else { continue };
            let method = match reply {
                Reply::Put(_) => "Put",
                Reply::Delete(delete) if delete.deleted > 0 => "DeleteRange",
                Reply::Txn(txn) if has_change(txn) => "Txn",
                _ => continue,
            };
            let expected = format!(r#""member":"m{}","method":"{method}""#, operation.member.0 + 1);
            let line = writes.line(header.revision);
            if !line.is_some_and(|line| line.contains(&expected)) {
                return Err(format!("{operation:?} has the line {line:?}"));
            }
        }
        let complete = history.watches.iter().filter(|watch| {
            let request = &watch.request;
            request.key == "\0" && request.filters.is_empty() && !request.fragment
        });
        complete.flat_map(|watch| &watch.responses).map(|it| writes.check(&it.events)).sum()
    }
}

impl Drop for AuditLogs {
    /// A log and its unapplied calls refer to each other.
    fn drop(&mut self) {
        locked(&self.logs).iter().for_each(|log| log.stop());
    }
}

fn write(log: &Log, lines: &Mutex<String>) {
    let mut new = String::new();
    log.take_lines(&mut new);
    locked(lines).push_str(&new);
}

fn has_change(txn: &TxnResponse) -> bool {
    txn.responses.iter().flat_map(|op| &op.response).any(|response| match response {
        Response::ResponsePut(_) => true,
        Response::ResponseDeleteRange(delete) => delete.deleted > 0,
        Response::ResponseTxn(nested) => has_change(nested),
        Response::ResponseRange(_) => false,
    })
}
