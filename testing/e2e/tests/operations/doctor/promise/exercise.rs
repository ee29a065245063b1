//! What a green `doctor` promises: each member can be restarted and can lead, while clients work.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::{Client, Config, MemberId, Options, Safety, Tls, TlsOptions};
use e2e::runtime;
use harness::poll::DEADLINE;
use proto::etcdserverpb::AuthenticateRequest;

use super::bench::Bench;

const ALL: [usize; 3] = [0, 1, 2];
const ROUND_PAUSE: Duration = Duration::from_millis(250);

pub fn restart_and_lead(bench: &mut Bench) -> Result<()> {
    let options =
        TlsOptions { trusted_ca_file: Some(bench.ca.cert_file.clone()), ..Default::default() };
    let mut load =
        Load { urls: ALL.map(|at| bench.client_url(at)), tls: Tls::load(options)?, lease: 0 };
    load.lease = runtime()
        .block_on(async { anyhow::Ok(load.session(0, 0).await?.lease_grant(3600).await?.id) })?;
    for at in ALL {
        let (member, others) = (bench.cluster.member(at), [(at + 1) % 3, (at + 2) % 3]);
        let step = |verb| format!("m{} {verb}", at + 1);
        load.during(&others, || member.terminate().map(drop)).context(step("stops"))?;
        load.during(&others, || member.start()).context(step("starts"))?;
        load.during(&ALL, || runtime().block_on(load.make_leader(at))).context(step("leads"))?;
    }
    Ok(())
}

struct Load {
    urls: [String; 3],
    tls: Tls,
    lease: i64,
}

impl Load {
    /// Sends requests to `members` while `action` runs, and once more afterwards.
    fn during(&self, members: &[usize], action: impl FnOnce() -> Result<()>) -> Result<()> {
        let is_done = AtomicBool::new(false);
        let rounds = async || {
            while !is_done.load(Ordering::Relaxed) {
                self.round(members).await.context("meanwhile")?;
                tokio::time::sleep(ROUND_PAUSE).await;
            }
            self.round(members).await.context("afterwards")
        };
        std::thread::scope(|scope| {
            let clients = scope.spawn(|| runtime().block_on(rounds()));
            let result = action();
            is_done.store(true, Ordering::Relaxed);
            result.and(clients.join().unwrap())
        })
    }

    async fn round(&self, members: &[usize]) -> Result<()> {
        for (at, issuer) in members.iter().zip(members.iter().cycle().skip(1)) {
            let client = self.session(*issuer, *at).await?;
            client.put("key", "value").await.context("put")?;
            client.lease_keep_alive_once(self.lease).await.context("renew")?;
        }
        Ok(())
    }

    /// Logs in at `issuer`, and uses the token at another member, as behind a load balancer.
    async fn session(&self, issuer: usize, at: usize) -> Result<Client> {
        let request = AuthenticateRequest { name: "root".into(), password: "root".into() };
        let login = self.connect(issuer, None).await?.send(Safety::Write, &request).await;
        self.connect(at, Some(login.context("log in")?.token)).await
    }

    async fn connect(&self, at: usize, token: Option<String>) -> Result<Client> {
        let options = Options { token, ..e2e::dial_options() };
        let config = Config { endpoints: vec![self.urls[at].clone()], options, user: None };
        Ok(config.connect().tls(self.tls.clone()).sticky().await?.with_timeout(DEADLINE))
    }

    async fn make_leader(&self, at: usize) -> Result<()> {
        let (client, mut ids) = (self.session(at, at).await?, Vec::new());
        for url in &self.urls {
            ids.push(client.status(url).await?.header.unwrap_or_default().member_id);
        }
        let leader = client.status(&self.urls[at]).await?.leader;
        let leader = ids.iter().position(|id| *id == leader).context("no leader")?;
        self.session(at, leader).await?.move_leader(MemberId(ids[at])).await?;
        ensure!(client.status(&self.urls[leader]).await?.leader == ids[at], "another member leads");
        Ok(())
    }
}
