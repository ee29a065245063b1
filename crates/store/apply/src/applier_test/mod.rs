//! Tests of the applier with raft entries, without the checks that precede a proposal.

mod checks;
mod keys;
mod kinds;
mod members;
mod progress;
mod replica;
mod requests;
mod shapes;
