//! What operators use to look into a cluster: `doctor`, `space`, `history`, `top` and the console.

mod activity;
mod console;
mod doctor;
mod inspect;
