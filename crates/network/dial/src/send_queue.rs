//! Reads the state of a socket's send queue from Linux's `sock_diag`, as `ss` does. The socket
//! option `TCP_INFO` has the same data, but no safe wrapper.

use std::io::Read;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use socket2::{Socket, Type};
use tokio::net::TcpStream;

const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const AF_NETLINK: i32 = 16;
const IPPROTO_TCP: u8 = 6;
const NETLINK_SOCK_DIAG: i32 = 4;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const INET_DIAG_INFO: u16 = 2;
/// The size of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;

// Offsets in the response, which has `nlmsghdr`, `inet_diag_msg` and attributes.
const NLMSG_TYPE: usize = 4;
const IDIAG_RETRANS: usize = 19;
const IDIAG_WQUEUE: usize = 76;
const ATTRIBUTES: usize = 88;
/// An offset in the attribute `INET_DIAG_INFO`, including its header.
const TCPI_LAST_ACK_RECV: usize = 60;

/// The data that the other host has not acknowledged.
pub(crate) struct SendQueue {
    pub bytes: u32,
    /// The consecutive retransmissions or window probes that got no acknowledgement.
    pub retries: u8,
    /// The time since the last acknowledgement.
    pub silence: Duration,
}

impl SendQueue {
    /// `None` if the system does not report it. Does not block.
    pub(crate) fn of(stream: &TcpStream) -> Option<Self> {
        if !cfg!(target_os = "linux") {
            return None;
        }

        let mut kernel =
            Socket::new(AF_NETLINK.into(), Type::DGRAM, Some(NETLINK_SOCK_DIAG.into())).ok()?;
        // The response is queued before `send` returns.
        kernel.set_nonblocking(true).ok()?;
        kernel.send(&request(stream.local_addr().ok()?, stream.peer_addr().ok()?)).ok()?;

        let mut response = [0; 1024];
        let length = kernel.read(&mut response).ok()?;
        Self::parse(&response[..length])
    }

    fn parse(response: &[u8]) -> Option<Self> {
        let u16_at = |at: usize| Some(u16::from_ne_bytes(*response.get(at..)?.first_chunk()?));
        let u32_at = |at: usize| Some(u32::from_ne_bytes(*response.get(at..)?.first_chunk()?));
        if u16_at(NLMSG_TYPE)? != SOCK_DIAG_BY_FAMILY {
            return None;
        }

        // An attribute starts with its length and its type.
        let mut attribute = ATTRIBUTES;
        while u16_at(attribute + 2)? != INET_DIAG_INFO {
            attribute += usize::from(u16_at(attribute)?).max(1).next_multiple_of(4);
        }

        Some(Self {
            bytes: u32_at(IDIAG_WQUEUE)?,
            retries: *response.get(IDIAG_RETRANS)?,
            silence: Duration::from_millis(u32_at(attribute + TCPI_LAST_ACK_RECV)?.into()),
        })
    }
}

fn request(local: SocketAddr, remote: SocketAddr) -> Vec<u8> {
    let padded = |address: SocketAddr| match address.ip() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    };
    let (family, interface) = match remote {
        SocketAddr::V4(_) => (AF_INET, 0),
        SocketAddr::V6(remote) => (AF_INET6, remote.scope_id()),
    };

    let sequence_and_sender = [0; 8];
    let all_states = [0xff; 4];
    let no_cookie = [0xff; 8];
    [
        &REQUEST_BYTES.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &sequence_and_sender,
        &[family, IPPROTO_TCP, 1 << (INET_DIAG_INFO - 1), 0],
        &all_states,
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &padded(local),
        &padded(remote),
        &interface.to_ne_bytes(),
        &no_cookie,
    ]
    .concat()
}
