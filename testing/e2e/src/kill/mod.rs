//! Rounds of load, SIGKILL and verification.

pub mod load;
pub mod model;
pub mod receipts;
pub mod verify;
