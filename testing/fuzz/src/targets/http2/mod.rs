//! The HTTP/2 server connection: its HPACK decoder, its frame parser and its flow control.

mod frames;
mod hpack;
mod streams;
mod wire;

use crate::target::{Target, choices};

pub(super) const TARGETS: &[Target] = &[
    Target::new("hpack", hpack::blocks, hpack::seeds, 500),
    Target::new("http2-frames", frames::bytes, frames::seeds, 2000),
    Target::new("http2-streams", streams::operations, choices, 500),
];
