//! Authentication and authorization, against real servers.
//!
//! `rpcs` and `routes` try every RPC and HTTP route with every identity. Both take their lists from
//! the product's own tables, so a new RPC or route fails them until it has a row here.

mod audit;
mod certificate_user;
mod etcdctl;
mod fixture;
mod forwarded;
mod grpc;
mod http1;
mod identity;
mod jwt;
mod lagging;
mod promote;
mod routes;
mod rpcs;
mod running;
mod streams;
mod table;
