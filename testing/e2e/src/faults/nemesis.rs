//! Injects faults into a cluster, undoes them, and measures the recovery time.

use super::fault::{Fault, Injection};
use crate::clusters::{Scenario, wait_for_leader};
use checker::{Call, Outcome};
use harness::poll::{self, DEADLINE};
use harness::{ClusterOptions, Namespaces, Network, Proxies};
use proto::etcdserverpb::PutRequest;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use workload::Plan;

/// The timeout of one probe. It is short, because a blocked probe would distort the recovery time.
const TRY_MAX: Duration = Duration::from_millis(500);

const FAIL_POINT_PORT: u16 = 22_381;

/// Injects faults into a cluster that runs in a private network.
pub struct Nemesis {
    /// The cluster and its load.
    pub scenario: Scenario,
    network: Arc<Namespaces>,
    proxies: Proxies,
    members: usize,
    probes: u64,
    /// The number of WAL syncs that a slow disk delayed.
    pub stalls: u64,
}

/// The recovery time, measured from when a fault is undone.
#[derive(Clone, Copy, Debug)]
pub struct Recovery {
    /// Until some member acknowledged a write.
    pub first: Duration,
    /// Until every member acknowledged a write.
    pub all: Duration,
}

impl Recovery {
    /// The field of this name, as a function to select it with.
    pub const fn first(&self) -> Duration {
        self.first
    }

    /// The field of this name, as a function to select it with.
    pub const fn all(&self) -> Duration {
        self.all
    }
}

impl Nemesis {
    /// Starts a cluster of `program` and a load on it. The calling thread must be in the cluster's
    /// network, and must be the one that created the runtime.
    pub fn start(
        network: Arc<Namespaces>,
        program: &Path,
        members: usize,
        plan: impl FnOnce(Vec<String>) -> Plan,
    ) -> Self {
        let proxies = network.start_proxies(1).unwrap();
        let options = ClusterOptions {
            programs: vec![program.to_owned(); members],
            arguments: vec!["--snapshot-count=5000".to_owned()],
            network: Network::Namespaces(Arc::clone(&network)),
        };
        let scenario = Scenario::start_with(&options, plan, |member| {
            let address = SocketAddr::new(member.address.client.ip(), FAIL_POINT_PORT);
            member.options.variables.push(("GOFAIL_HTTP".to_owned(), address.to_string()));
        });
        Self { scenario, network, proxies, members, probes: 0, stalls: 0 }
    }

    /// Waits for a leader and returns its position.
    pub async fn leader(&self) -> usize {
        wait_for_leader(&self.scenario.cluster).await
    }

    /// Injects one or two faults, holds them, undoes them, and waits until all members serve.
    pub async fn inject(&mut self, injections: &[Injection]) -> Recovery {
        for injection in injections {
            self.apply(&injection.fault).await;
        }
        let hold = injections.iter().map(|injection| injection.hold).max().unwrap_or_default();
        self.hold(injections, hold).await;
        for injection in injections {
            self.undo(&injection.fault);
        }
        self.network.cuts().clear().unwrap();
        self.proxies.clear_delays();
        let recovery = self.wait_for_service().await;
        for position in 0..self.members {
            let member = self.scenario.cluster.member(position);
            tokio::task::block_in_place(|| member.wait_ready()).unwrap();
        }
        recovery
    }

    async fn apply(&mut self, fault: &Fault) {
        match fault {
            Fault::Cut(pairs) => self.network.cuts().set(pairs).unwrap(),
            Fault::Flap { .. } => {}
            Fault::Slow { pairs, delay, jitter } => {
                for &(from, to) in pairs {
                    self.proxies.link_delay(from, to).set(*delay, *jitter);
                }
            }
            Fault::Kill(members) => {
                for &member in members {
                    if self.scenario.cluster.members()[member].is_running() {
                        self.scenario.cluster.member(member).kill().unwrap();
                        self.scenario.load.restarted(self.scenario.number(member));
                    }
                }
            }
            Fault::Pause(members) => {
                for &member in members {
                    // Fails if another fault has killed the member.
                    let _ = self.scenario.cluster.members()[member].pause();
                }
            }
            Fault::SlowDisk { members, time } => {
                for &member in members {
                    let term = format!("sleep({})", time.as_millis());
                    self.fail_point(member, "PUT", "", &term);
                }
            }
        }
    }

    /// Waits for the faults' duration, toggling flapping links meanwhile.
    async fn hold(&self, injections: &[Injection], hold: Duration) {
        let until = Instant::now() + hold;
        let flapping = injections.iter().find_map(|injection| match &injection.fault {
            Fault::Flap { pairs, period } => Some((pairs, *period)),
            _ => None,
        });
        let Some((pairs, period)) = flapping else { return tokio::time::sleep(hold).await };
        let mut lost = false;
        while Instant::now() < until {
            lost = !lost;
            let pairs: &[_] = if lost { pairs } else { &[] };
            self.network.cuts().set(pairs).unwrap();
            tokio::time::sleep(period).await;
        }
    }

    fn undo(&mut self, fault: &Fault) {
        match fault {
            Fault::Cut(_) | Fault::Flap { .. } | Fault::Slow { .. } => {}
            Fault::Kill(members) => {
                for &member in members {
                    if !self.scenario.cluster.members()[member].is_running() {
                        self.scenario.load.restarted(self.scenario.number(member));
                        self.scenario.cluster.member(member).spawn().unwrap();
                    }
                }
            }
            Fault::Pause(members) => {
                for &member in members {
                    let _ = self.scenario.cluster.members()[member].resume();
                }
            }
            Fault::SlowDisk { members, .. } => {
                for &member in members {
                    let count = self.fail_point(member, "GET", "/count", "");
                    self.stalls += count.parse::<u64>().unwrap();
                    self.fail_point(member, "DELETE", "", "");
                }
            }
        }
    }

    /// Queries, sets or clears the `walBeforeSync` fail point of a running member.
    fn fail_point(&self, member: usize, method: &str, suffix: &str, term: &str) -> String {
        let address = self.scenario.cluster.members()[member].address.client;
        let address = SocketAddr::new(address.ip(), FAIL_POINT_PORT);
        let stream = TcpStream::connect_timeout(&address, DEADLINE);
        let mut stream = stream.expect("the program has fail points");
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        let length = term.len();
        let request = format!(
            "{method} /walBeforeSync{suffix} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\
             Content-Length: {length}\r\n\r\n{term}"
        );
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 2"), "{method} of a fail point: {response}");
        response.split_once("\r\n\r\n").map(|(_, body)| body.to_owned()).unwrap_or_default()
    }

    /// Retries a write through each member until it is acknowledged.
    async fn wait_for_service(&mut self) -> Recovery {
        let start = Instant::now();
        self.probes += 1;
        let probes = (0..self.members).map(|member| self.wait_for_member(member, start));
        let times = join_all(probes.collect()).await;
        let first = times.iter().min().copied().unwrap_or_default();
        let all = times.iter().max().copied().unwrap_or_default();
        Recovery { first, all }
    }

    async fn wait_for_member(&self, member: usize, start: Instant) -> Duration {
        let number = self.scenario.number(member);
        let mut attempt = 0;
        poll::until_async(&format!("member {member} serves"), async || {
            attempt += 1;
            let value = format!("probe {} of {member}, {attempt}", self.probes);
            let key = format!("probe/{member}").into();
            let put = PutRequest { key, value: value.into(), ..PutRequest::default() };
            let outcome = self.scenario.load.call(number, Call::Put(put), TRY_MAX).await;
            matches!(outcome, Some(Outcome::Done { .. })).then(|| start.elapsed()).ok_or(outcome)
        })
        .await
    }
}

/// Runs futures concurrently on this task.
async fn join_all<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    let mut futures: Vec<_> = futures.into_iter().map(|future| (Box::pin(future), None)).collect();
    std::future::poll_fn(|context| {
        let mut ready = true;
        for (future, output) in &mut futures {
            if output.is_none() {
                match future.as_mut().poll(context) {
                    std::task::Poll::Ready(value) => *output = Some(value),
                    std::task::Poll::Pending => ready = false,
                }
            }
        }
        if ready { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
    })
    .await;
    futures.into_iter().filter_map(|(_, output)| output).collect()
}
