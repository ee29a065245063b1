//! The flags for log outputs, profiles and traces.

mod logs;
mod profiles;
mod traces;
