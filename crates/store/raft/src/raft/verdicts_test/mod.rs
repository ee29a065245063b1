//! Compares a member's safety decisions with the raft paper's rules, for all small cases.
//!
//! The member under test is always member 1.

mod acknowledgements;
mod commits;
mod conf_changes;
mod model;
mod reads;
mod votes;
