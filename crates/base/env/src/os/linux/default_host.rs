//! The machine's default host: the source address of its default route.
//!
//! Reads the kernel's tables over rtnetlink(7), and sends nothing to the network.

use std::io;
use std::net::IpAddr;

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketType, recv, send, socket};

const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
const RTM_GETADDR: u16 = 22;
const RTM_GETROUTE: u16 = 26;
/// `NLM_F_REQUEST | NLM_F_DUMP`.
const DUMP_REQUEST: u16 = 0x301;
const RT_TABLE_MAIN: u8 = 254;
const RTA_OIF: u16 = 4;
const RTA_PREFSRC: u16 = 7;
const IFA_ADDRESS: u16 = 1;
const IFA_LOCAL: u16 = 2;

/// The sizes of `nlmsghdr`, `rtmsg`, `ifaddrmsg` and `rtattr`.
const MESSAGE_HEADER_BYTES: usize = 16;
const ROUTE_HEADER_BYTES: usize = 12;
const ADDRESS_HEADER_BYTES: usize = 8;
const ATTRIBUTE_HEADER_BYTES: usize = 4;
/// The kernel sends a dump in datagrams of at most this size.
const DATAGRAM_BYTES_MAX: usize = 32 << 10;

/// The default host as it is written in a URL. IPv4 is preferred. `None` without a default route.
pub fn default_host() -> Option<String> {
    let address = source_address(AddressFamily::INET);
    match address.or_else(|| source_address(AddressFamily::INET6))? {
        IpAddr::V4(address) => Some(address.to_string()),
        IpAddr::V6(address) => Some(format!("[{address}]")),
    }
}

/// The preferred source of the default route, or else the first address of its interface. Like Go
/// etcd, takes the last of several default routes.
fn source_address(family: AddressFamily) -> Option<IpAddr> {
    // The fields are the family, the destination's prefix length, two others, and the table.
    let is_default = |route: &[u8]| matches!(route, [_, 0, _, _, RT_TABLE_MAIN, ..]);
    let route = dump(RTM_GETROUTE, family, is_default).ok()?.pop()?;
    let route = route.get(ROUTE_HEADER_BYTES..)?;
    if let Some(source) = attribute(route, RTA_PREFSRC) {
        return ip_address(source);
    }

    let interface = attribute(route, RTA_OIF)?;
    let is_on_interface = |address: &[u8]| address.get(4..8) == Some(interface);
    let addresses = dump(RTM_GETADDR, family, is_on_interface).ok()?;
    let address = addresses.first()?.get(ADDRESS_HEADER_BYTES..)?;
    // On a point-to-point link, `IFA_ADDRESS` is the other end.
    ip_address(attribute(address, IFA_LOCAL).or_else(|| attribute(address, IFA_ADDRESS))?)
}

/// Lists one of the kernel's tables, and returns the payloads that `keep` accepts.
fn dump(
    table: u16,
    family: AddressFamily,
    keep: impl Fn(&[u8]) -> bool,
) -> io::Result<Vec<Vec<u8>>> {
    const REQUEST_BYTES: usize = MESSAGE_HEADER_BYTES + 4;

    // An `nlmsghdr` (length, type, flags), and then the address family, padded to four bytes.
    let mut request = [0; REQUEST_BYTES];
    request[..4].copy_from_slice(&(REQUEST_BYTES as u32).to_ne_bytes());
    request[4..6].copy_from_slice(&table.to_ne_bytes());
    request[6..8].copy_from_slice(&DUMP_REQUEST.to_ne_bytes());
    request[MESSAGE_HEADER_BYTES] = family.as_raw() as u8;

    let kernel = socket(AddressFamily::NETLINK, SocketType::RAW, None)?;
    send(&kernel, &request, SendFlags::empty())?;

    // Each datagram holds several messages, and `NLMSG_DONE` follows the table's last row.
    let mut kept = Vec::new();
    let mut datagram = vec![0; DATAGRAM_BYTES_MAX];
    loop {
        let (length, _) = recv(&kernel, &mut datagram[..], RecvFlags::empty())?;
        let mut rest = &datagram[..length];
        while let [a, b, c, d, low, high, ..] = *rest {
            let length = u32::from_ne_bytes([a, b, c, d]) as usize;
            match (u16::from_ne_bytes([low, high]), rest.get(MESSAGE_HEADER_BYTES..length)) {
                (NLMSG_DONE, _) => return Ok(kept),
                (NLMSG_ERROR, _) | (_, None) => return Err(io::ErrorKind::InvalidData.into()),
                (_, Some(payload)) if keep(payload) => kept.push(payload.to_vec()),
                (_, Some(_)) => {}
            }
            rest = next_record(rest, length);
        }
    }
}

/// The value of the first attribute of this kind.
fn attribute(mut attributes: &[u8], kind: u16) -> Option<&[u8]> {
    while let [a, b, low, high, ..] = *attributes {
        let length = usize::from(u16::from_ne_bytes([a, b]));
        let value = attributes.get(ATTRIBUTE_HEADER_BYTES..length)?;
        if u16::from_ne_bytes([low, high]) == kind {
            return Some(value);
        }
        attributes = next_record(attributes, length);
    }
    None
}

/// Skips a message or an attribute, and its padding.
fn next_record(bytes: &[u8], length: usize) -> &[u8] {
    bytes.get(length.next_multiple_of(4)..).unwrap_or_default()
}

fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}
