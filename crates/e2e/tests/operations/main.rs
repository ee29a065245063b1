//! What operators use to look into a cluster: `doctor`, `space`, `history`, `top` and the console.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod activity;
mod console;
mod doctor;
mod inspect;
