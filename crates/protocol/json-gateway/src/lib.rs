//! The JSON gateway: etcd's v3 API as JSON over HTTP and WebSocket, compatible with grpc-gateway.
//!
//! Each route in [`ROUTES`] calls the same [`::service::Service`] method as its gRPC counterpart, in
//! process. Where etcd 3.5 and 3.7 differ, the gateway follows 3.7.
//!
//! Does not know listeners, TLS, CORS or the host whitelist; the `server` crate applies those first.
//!
//! Invariants: authorization is left to `api`; a request message that is rejected here never
//! reaches `api`; a call buffers a bounded number of messages; nothing is logged.
//!
//! # Minor differences from Go etcd
//!
//! | case | Go 3.7 | oxetcd |
//! |---|---|---|
//! | malformed request in a watch or keep-alive stream | stops reading without an error | ends the stream with an error; status 400 if nothing was sent yet |
//! | an `Origin` without its default port | never matches `--cors` | matches |
//! | errors about a `password` field, or a string in place of an object | repeat the value | do not |
//! | unary call over WebSocket | waits for the end of the input, so never responds | responds to the first request |
//! | WebSocket for an unknown path | upgrades, then sends the error | 404 |
//! | end of a WebSocket call | closes the connection | sends a close frame first |
//! | headers of the WebSocket handshake | `Sec-WebSocket-*` | `Sec-Websocket-*` |
//! | `Authorization`, `Grpc-Metadata-*` and `Grpc-Timeout` on a WebSocket | ignored | used |
//! | `etcd_network_client_grpc_*_bytes_total`, `etcd_server_client_requests_total`, the `request stats` log line | include gateway calls | gRPC only |

mod call;
mod error;
mod input;
pub mod json;
mod metadata;
mod metered;
mod metrics;
mod pieces;
mod response;
mod routes;
mod service;
mod websocket;

pub use metrics::{CallMetrics, Metrics};
pub use response::Body;
pub use routes::{ROUTES, Route};
pub use service::Gateway;
