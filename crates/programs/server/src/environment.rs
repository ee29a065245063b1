//! The inputs of a server that are not flags.

use std::sync::Arc;

use env::{Disk, RealDisk};

/// What the embedding program provides besides the configuration.
#[derive(Clone)]
pub struct Environment {
    /// The file system; tests inject faults here.
    pub disk: Arc<dyn Disk>,
    /// The `cmdline` of `/debug/vars`.
    pub command_line: Vec<String>,
    /// Prints the headers of HTTP/2 requests to standard error, like Go's `GODEBUG=http2debug=2`.
    pub http2_debug: bool,
}

impl Default for Environment {
    fn default() -> Self {
        Self { disk: Arc::new(RealDisk), command_line: Vec::new(), http2_debug: false }
    }
}
