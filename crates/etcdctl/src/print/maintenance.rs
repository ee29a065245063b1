//! Output of leader transfer and downgrade responses.

use super::json::Object;
use super::{Hex, Output, Reply, header};
use prost::Message;
use proto::etcdserverpb::{DowngradeResponse, MoveLeaderResponse};

/// Leadership was transferred.
#[derive(Debug)]
pub struct LeaderMoved {
    /// The member ID of the old leader.
    pub from: u64,
    /// The member ID of the new leader.
    pub to: u64,
    /// The server's response.
    pub response: MoveLeaderResponse,
}

impl Reply for LeaderMoved {
    fn simple(&self, out: &mut Output) {
        out.line(format!("Leadership transferred from {:x} to {:x}", self.from, self.to));
    }

    fn json(&self, _: Hex) -> String {
        Object::new().maybe("header", header::json(&self.response.header)).finish()
    }

    fn protobuf(&self) -> Result<Vec<u8>, String> {
        Ok(self.response.encode_to_vec())
    }
}

/// A downgrade was validated, enabled or canceled.
#[derive(Debug)]
pub struct Downgraded {
    /// `validate`, `enable` or `cancel`.
    pub action: &'static str,
    /// The server's response.
    pub response: DowngradeResponse,
}

impl Reply for Downgraded {
    fn simple(&self, out: &mut Output) {
        let Self { action, response } = self;
        out.line(format!("Downgrade {action} success, cluster version {}", response.version));
    }

    fn json(&self, _: Hex) -> String {
        Object::new()
            .maybe("header", header::json(&self.response.header))
            .text("version", &self.response.version)
            .finish()
    }

    fn protobuf(&self) -> Result<Vec<u8>, String> {
        Ok(self.response.encode_to_vec())
    }
}
