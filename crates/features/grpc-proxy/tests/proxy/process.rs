//! A proxy process, and the metrics of proxies and members.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command};

use client::{Channel, Client};
use harness::poll::until_async;
use harness::{Cluster, Folder, HttpReply, Port};

use crate::support::connect;

pub fn etcd() -> PathBuf {
    harness::oxetcd().unwrap().join("etcd")
}

/// Killed on drop.
pub struct Proxy {
    child: Child,
    pub port: Port,
    pub folder: Folder,
}

impl Proxy {
    /// Starts a proxy without waiting for it.
    pub fn spawn(endpoints: &[String], flags: &[&str]) -> Self {
        let (port, folder) = (Port::take().unwrap(), Folder::new("grpc-proxy").unwrap());
        let address = format!("127.0.0.1:{}", port.number());
        let child = Command::new(etcd())
            .args(["grpc-proxy", "start", "--endpoints", &endpoints.join(",")])
            .args(["--listen-addr", &address, "--advertise-client-url", &address])
            .args(flags)
            .current_dir(folder.path())
            .stderr(File::create(folder.path().join("log")).unwrap())
            .spawn();
        Self { child: child.unwrap(), port, folder }
    }

    pub async fn start(endpoints: &[String], flags: &[&str]) -> Self {
        let mut proxy = Self::spawn(endpoints, flags);
        until_async("the proxy starts", async || {
            assert!(proxy.child.try_wait().unwrap().is_none(), "{}", proxy.log());
            proxy.log().contains("started gRPC proxy")
        })
        .await;
        proxy
    }

    /// Waits for the process to exit, and returns its exit code.
    pub async fn exit_code(&mut self) -> Option<i32> {
        until_async("the proxy exits", async || self.child.try_wait().unwrap()).await.code()
    }

    pub fn endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.port.number())
    }

    pub async fn client(&self) -> Client {
        connect(vec![self.endpoint()]).await.unwrap()
    }

    pub async fn channel(&self) -> Channel {
        self.client().await.channel().await.unwrap()
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap()
    }

    pub fn get(&self, path: &str) -> HttpReply {
        harness::http_get(self.port.number(), path).unwrap()
    }

    /// The value of `etcd_grpc_proxy_<name>_total`.
    pub fn metric(&self, name: &str) -> u64 {
        sum(&self.get("/proxy/metrics").body, &format!("etcd_grpc_proxy_{name}_total "))
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// For each member, the sum of the samples that start with `prefix`; 0 if it is not running.
pub fn member_metric(cluster: &Cluster, prefix: &str) -> Vec<u64> {
    let value = |member: &harness::Member| {
        let page = harness::http_get_at(member.endpoint().parse().unwrap(), "/metrics");
        page.map_or(0, |page| sum(&page.body, prefix))
    };
    cluster.members().iter().map(value).collect()
}

/// Waits until the members' gauges, which lag, show `total` watchers. Returns each member's count.
pub async fn wait_for_watchers(cluster: &Cluster, total: u64) -> Vec<u64> {
    until_async("the number of watchers", async || {
        let counts = member_metric(cluster, "etcd_debugging_mvcc_watcher_total ");
        if counts.iter().sum::<u64>() == total { Ok(counts) } else { Err(counts) }
    })
    .await
}

fn sum(page: &str, prefix: &str) -> u64 {
    let samples = page.lines().filter(|line| line.starts_with(prefix));
    samples.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}
