//! The `etcd` binary.

use std::process::ExitCode;
use std::sync::Arc;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // With huge pages each thread's heap takes megabytes, which triples the memory of a small
    // member. If the kernel refuses the call, that is the only harm.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    etcd::main(Arc::new(env::RealDisk))
}
