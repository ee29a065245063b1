//! `etcd gateway` and the v2 proxy, as processes.

mod gateway;
mod hung;
mod metrics;
mod out_of_service;
mod v2;

use std::net::{Ipv4Addr, SocketAddr};

use e2e::Process;
use harness::Port;

fn ports<const N: usize>() -> [Port; N] {
    std::array::from_fn(|_| Port::take().unwrap())
}

fn address(port: &Port) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port.number()).into()
}
