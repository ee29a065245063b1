//! The `etcd` binary.

use std::process::ExitCode;
use std::sync::Arc;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // With huge pages each thread's heap takes megabytes, which triples the memory of a small
    // member.
    env::os::disable_huge_pages();
    etcd::main(Arc::new(env::RealDisk))
}
