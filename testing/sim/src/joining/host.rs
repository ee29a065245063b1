//! A joiner's requests to client URLs. They can be lost, or arrive after their timeout.

use std::sync::Arc;
use std::time::Duration;

use env::{Rng as _, Tasks, WallTime};
use membership::{Change, Member, Url};
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb as pb;
use proto::outage::Outage;
use service::{Caller, Service as _};
use startup::empty_start::{Call, CallError, Connection, Host, Login};
use tokio::sync::oneshot;
use types::MemberId;

use super::{Joining, PROBE_TIMEOUT, REQUEST_TIMEOUT, faults};
use crate::clients::login::{ROOT, log_in, needs_login};
use crate::kernel::{Kernel, Owner};
use crate::network::number_of;
use crate::servers::ServerHandle;
use crate::sim::Sim;

/// The [`Host`] of a simulated process.
#[derive(Clone)]
pub(super) struct SimHost {
    pub(super) kernel: Kernel,
    pub(super) owner: Owner,
    pub(super) tasks: Arc<dyn Tasks>,
}

impl Host for SimHost {
    fn read_credentials(&self) -> Result<(), String> {
        Ok(())
    }

    fn connect<'a>(&'a self, url: &'a str, login: Login) -> Call<'a, Box<dyn Connection>> {
        let to = number_of(url).expect("a client URL belongs to a machine");
        let timeout = if login == Login::Anonymous { PROBE_TIMEOUT } else { REQUEST_TIMEOUT };
        let connection = SimConnection { host: self.clone(), to, timeout };
        Box::pin(async move { Ok(Box::new(connection) as Box<dyn Connection>) })
    }

    fn sleep(&self, duration: Duration) -> env::Task {
        self.tasks.sleep(duration)
    }

    fn random(&self) -> u64 {
        self.kernel.rng().next_u64()
    }
}

struct SimConnection {
    host: SimHost,
    to: usize,
    timeout: Duration,
}

impl SimConnection {
    /// Runs `serve` in the remote process. `change` names a request that changes the members.
    fn call<T, F>(
        &self,
        change: Option<&'static str>,
        serve: impl FnOnce(ServerHandle) -> F + Send + 'static,
    ) -> Call<'_, T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        let (SimHost { kernel, owner, tasks }, to) = (self.host.clone(), self.to);
        let Owner::Process(from, _) = owner else { unreachable!("a joiner is in a process") };
        Box::pin(async move {
            // The task resumes only after its earlier writes to the disk have finished.
            tasks.sleep(Duration::from_micros(100)).await;
            let (sender, receiver) = oneshot::channel();
            let deliver = move |sim: &mut Sim| {
                if faults::is_cut(sim, from, to) {
                    return;
                }
                let Some(handle) = sim.servers.get(to) else {
                    let machine = sim.machines.get(to).filter(|machine| !machine.is_down());
                    if machine.and_then(|it| it.joining.as_ref()).is_some_and(Joining::is_waiting) {
                        let refuse =
                            move |_: &mut Sim| drop(sender.send(Err(Outage::Joining.into())));
                        sim.kernel.after(sim.net.latency(), refuse);
                    }
                    return;
                };
                let (serving, latency, kernel) =
                    (serve(handle), sim.net.latency(), sim.kernel.clone());
                let respond = async move {
                    let result = serving.await;
                    if let (Some(change), true) = (change, result.is_ok()) {
                        kernel.event(&format!("join: {change}"));
                    }
                    kernel.after(latency, move |sim| {
                        if change.is_none() || !faults::loses_response(sim) {
                            drop(sender.send(result));
                        }
                    });
                };
                sim.kernel.spawn(sim.machines[to].owner(), Box::pin(respond));
            };
            kernel.after(Duration::ZERO, move |sim| {
                if change == Some("remove") {
                    sim.joins.replacing.insert(from);
                }
                let delay = change.map(|change| faults::on_change(sim, change, from, to));
                sim.kernel.after(delay.unwrap_or_default(), deliver);
            });
            match env::timeout(&*tasks, self.timeout, receiver).await {
                Ok(Ok(result)) => result.map_err(|status| failure(&status.message)),
                Ok(Err(_)) => Err(failure("the connection failed")),
                Err(_) => Err(failure("context deadline exceeded")),
            }
        })
    }
}

/// Logs in if that is needed.
async fn root(handle: &ServerHandle) -> Caller {
    let is_enabled = handle.node.view().auth.is_enabled();
    if is_enabled { log_in(&handle.server, ROOT).await } else { Caller::default() }
}

fn failure(text: &str) -> CallError {
    // The password is right, so the login timed out or auth changed meanwhile.
    let known = EtcdError::from_text(text).filter(|_| !needs_login(text));
    CallError {
        known,
        outage: Outage::from_text(text),
        text: text.to_owned(),
        cause: text.to_owned(),
    }
}

impl Connection for SimConnection {
    fn status(&self) -> Call<'_, pb::StatusResponse> {
        self.call(None, async |handle: ServerHandle| {
            handle.server.status(&root(&handle).await, pb::StatusRequest {}).await
        })
    }

    fn member_list(&self) -> Call<'_, pb::MemberListResponse> {
        self.call(None, async |handle: ServerHandle| {
            let request = pb::MemberListRequest { linearizable: true };
            handle.server.member_list(&root(&handle).await, request).await
        })
    }

    fn add(&self, peer_urls: Vec<String>, is_learner: bool) -> Call<'_, pb::MemberAddResponse> {
        let kernel = self.host.kernel.clone();
        self.call(Some("add"), move |handle| {
            add(handle, peer_urls, is_learner, WallTime(kernel.now().0))
        })
    }

    fn remove(&self, id: MemberId) -> Call<'_, ()> {
        self.call(Some("remove"), async move |handle: ServerHandle| {
            let request = pb::MemberRemoveRequest { id: id.get() };
            handle.server.member_remove(&root(&handle).await, request).await.map(drop)
        })
    }

    fn promote(&self, id: MemberId) -> Call<'_, ()> {
        self.call(Some("promote"), async move |handle: ServerHandle| {
            let request = pb::MemberPromoteRequest { id: id.get() };
            handle.server.member_promote(&root(&handle).await, request).await.map(drop)
        })
    }
}

/// `MemberAdd`, with an ID from the virtual clock: the API's handler reads the real one.
async fn add(
    handle: ServerHandle,
    peer_urls: Vec<String>,
    is_learner: bool,
    now: WallTime,
) -> Result<pb::MemberAddResponse, Status> {
    let urls = Url::parse_all(&peer_urls).map_err(|_| EtcdError::MemberBadUrls)?;
    let id = membership::ids::added_member_id(&urls, now);
    let added = Member { id, peer_urls, is_learner, ..Member::default() };
    let members = handle.node.cluster().change_members(Change::Add(added.clone())).await?;
    let to_wire = |member: Member| pb::Member {
        id: member.id.get(),
        name: member.attributes.name,
        peer_urls: member.peer_urls,
        client_urls: member.attributes.client_urls,
        is_learner: member.is_learner,
    };
    let cluster_id = handle.node.cluster_id().get();
    Ok(pb::MemberAddResponse {
        header: Some(pb::ResponseHeader { cluster_id, ..Default::default() }),
        member: Some(to_wire(added)),
        members: members.into_iter().map(to_wire).collect(),
    })
}
