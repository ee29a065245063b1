//! A client with `HTTPS_PROXY`. The setting applies to a whole process, so the test starts one.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Command;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use harness::poll::until;

use crate::support::{cluster, connect};

/// Set only in the client's process.
const ENDPOINT: &str = "OXETCD_TEST_ENDPOINT";

/// Confirms each tunnel, and closes it after the client's first bytes.
fn break_tunnels(listener: &TcpListener, tunnels: &SyncSender<()>) {
    for stream in listener.incoming() {
        let mut client = BufReader::new(stream.unwrap());
        let _ = tunnels.try_send(());
        while client.read_line(&mut String::new()).unwrap_or(0) > "\r\n".len() {}
        let _ = client.get_mut().write_all(b"HTTP/1.1 200 OK\r\n\r\n");
        let _ = client.fill_buf();
    }
}

#[tokio::test]
async fn auto_sync_dials_directly_after_a_broken_tunnel() {
    if let Ok(endpoint) = std::env::var(ENDPOINT) {
        client::use_proxy_variables();
        let client = connect(vec![endpoint]).auto_sync(Duration::from_secs(3600)).await.unwrap();
        client.get("k").await.unwrap();
        return;
    }
    let mut cluster = cluster(&harness::oxetcd().unwrap().join("etcd"), 1, &[]);
    cluster.start().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "http_proxy::auto_sync_dials_directly_after_a_broken_tunnel"]);
    command.env("HTTPS_PROXY", listener.local_addr().unwrap().to_string());
    command.env_remove("NO_PROXY").env_remove("no_proxy");
    // Only the resolver knows this short form, so it is not exempt from the proxy.
    command.env(ENDPOINT, cluster.member(0).endpoint().replace("127.0.0.1", "127.1"));
    let (sender, tunnels) = sync_channel(1);
    std::thread::spawn(move || break_tunnels(&listener, &sender));
    harness::succeed(command);
    until("the client has tried the proxy", || tunnels.try_recv());
}
