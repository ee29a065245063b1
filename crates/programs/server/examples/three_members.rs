//! Runs a cluster of three members in one process, writes through one and reads through another.
//!
//! `cargo run -p server --example three_members -- DIRECTORY`

use std::error::Error;

use client::grpc::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use server::Server;

const NAMES: [&str; 3] = ["a", "b", "c"];

fn client_url(index: usize) -> String {
    format!("http://127.0.0.1:{}2379", index + 1)
}

fn peer_url(index: usize) -> String {
    format!("http://127.0.0.1:{}2380", index + 1)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = std::env::args().nth(1).ok_or("usage: three_members DIRECTORY")?;
    let members = NAMES.iter().enumerate();
    let cluster: Vec<_> =
        members.clone().map(|(i, name)| format!("{name}={}", peer_url(i))).collect();

    let mut servers = Vec::new();
    for (index, name) in members {
        servers.push(Server::start(config::from_flags([
            format!("--name={name}"),
            format!("--data-dir={directory}/{name}"),
            format!("--listen-client-urls={}", client_url(index)),
            format!("--advertise-client-urls={}", client_url(index)),
            format!("--listen-peer-urls={}", peer_url(index)),
            format!("--initial-advertise-peer-urls={}", peer_url(index)),
            format!("--initial-cluster={}", cluster.join(",")),
        ])?)?);
    }
    for server in &servers {
        server.ready().await?;
    }

    let connect = async |index| {
        client::connect(&client_url(index), &client::Options::default()).await.map(KvClient::new)
    };
    let put = PutRequest { key: "greeting".into(), value: "hello".into(), ..Default::default() };
    connect(0).await?.put(put).await?;
    let range = RangeRequest { key: "greeting".into(), ..Default::default() };
    for pair in connect(2).await?.range(range).await?.into_inner().kvs {
        println!("member c has {:?} = {:?}", pair.key, pair.value);
    }

    for server in &servers {
        server.stop().await?;
    }
    Ok(())
}
