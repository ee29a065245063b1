//! Random request sequences that are sent to two servers, and their comparable outcomes.

pub mod generator;
pub mod outcome;
