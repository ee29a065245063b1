//! `etcd gateway`: a TCP proxy that forwards each client connection to one member of a cluster.
//!
//! `command` declares the command line, `startup` finds and checks the addresses, `balancer` picks
//! an endpoint, `forward` connects to it, and `copy` moves the bytes.
//!
//! Does not know: HTTP, gRPC, TLS or the cluster's membership. The caller installs the logger.
//!
//! Invariants: a connection stays with its endpoint until either side closes it or the endpoint
//! hangs; an endpoint that fails a dial gets no connection until a probe reaches it; an accept error
//! never stops the proxy.
//!
//! # Minor differences from Go etcd
//!
//! - The gateway takes turns only within the lowest priority, has a dial timeout, and passes on a
//!   half-close. It also refuses a port that is not a number, and a loopback endpoint on the port
//!   of its own wildcard address.
//! - It probes for hung members. On a TLS listener, Go etcd before 3.5.24 and 3.6.6 logs the probes
//!   as `rejected connection`.

mod balancer;
mod command;
mod copy;
mod forward;
mod startup;

pub use command::main;
