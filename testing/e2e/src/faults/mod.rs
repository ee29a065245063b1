//! Fault injection for real clusters: choosing, scheduling, injecting and undoing faults.

pub mod fault;
pub mod generator;
pub mod nemesis;
pub mod schedule;
pub mod summary;
