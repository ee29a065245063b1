//! The `etcd` program on a disk that injects a fault, for tests of the server's reaction.
//! `OXETCD_FAULT` names the control file; see [`faulty`].

mod faulty;

use std::process::ExitCode;
use std::sync::Arc;

use faulty::FaultyDisk;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let Some(control) = std::env::var_os("OXETCD_FAULT") else {
        eprintln!("OXETCD_FAULT must name the fault control file");
        return ExitCode::FAILURE;
    };
    etcd::main(Arc::new(FaultyDisk::new(control.into())))
}
