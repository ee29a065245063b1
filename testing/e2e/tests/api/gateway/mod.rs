//! The JSON gateway of a real server: compared with Go etcd, over HTTP and WebSocket, and behind
//! the access controller.

mod access;
mod differential;
mod limits;
mod streams;
mod websocket;
