//! What operators use to look into a cluster: `doctor`, `space`, `history`, `top` and the console.

mod activity;
mod alerts;
pub mod backup;
mod console;
mod counters;
mod doctor;
mod inspect;
mod live_top;
mod log_lines;
mod memory;
mod messages;
mod procedures;
pub mod restore;

use std::path::PathBuf;

fn oxetcd() -> PathBuf {
    harness::oxetcd().unwrap().join("etcd")
}

fn go() -> PathBuf {
    harness::reference().unwrap().program("etcd")
}
