//! The `etcd` binary.

use std::process::ExitCode;
use std::sync::Arc;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // With huge pages each thread's heap takes megabytes, which triples the memory of a small
    // member.
    env::os::disable_huge_pages();
    // Freed memory goes back to the system after one second instead of four. No budget counts it.
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_mult, 1);

    etcd::main(Arc::new(env::RealDisk))
}
