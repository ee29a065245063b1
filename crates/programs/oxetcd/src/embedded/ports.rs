//! Free ports that are known before the member binds them, so that it can advertise them.
//!
//! A port is reserved by a socket that is bound with `SO_REUSEADDR` and never listens. The kernel
//! then gives the port to no other request for a free port, but lets the member's listener bind it.
//! The reservation also covers a restart for a repair, during which the listeners are closed.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use tokio::net::TcpSocket;

/// Ports that stay reserved until this is dropped.
#[derive(Debug, Default)]
pub(super) struct Ports(Vec<TcpSocket>);

impl Ports {
    /// Replaces each port 0 in a comma-separated list of URLs with a newly reserved port.
    pub(super) fn assign(&mut self, urls: &str) -> io::Result<String> {
        let assigned = urls.split(',').map(str::trim).map(|url| match url.strip_suffix(":0") {
            Some(origin) if origin.starts_with("http") => {
                Ok(format!("{origin}:{}", self.reserve(origin.ends_with(']'))?))
            }
            _ => Ok(url.to_owned()),
        });
        Ok(assigned.collect::<io::Result<Vec<_>>>()?.join(","))
    }

    /// Binds the wildcard address, so that the port is free on whichever address the URL has.
    fn reserve(&mut self, is_ipv6: bool) -> io::Result<u16> {
        // Without IPv6, a listener on `[::]` uses IPv4.
        let (socket, wildcard) = if is_ipv6 && let Ok(socket) = TcpSocket::new_v6() {
            (socket, IpAddr::from(Ipv6Addr::UNSPECIFIED))
        } else {
            (TcpSocket::new_v4()?, IpAddr::from(Ipv4Addr::UNSPECIFIED))
        };
        socket.set_reuseaddr(true)?;
        socket.bind((wildcard, 0).into())?;
        let port = socket.local_addr()?.port();
        self.0.push(socket);
        Ok(port)
    }
}
