//! Profile-guided optimization: builds an instrumented server, runs short benchmarks on it, and
//! builds the programs again with the counts.
//!
//! A profile finds functions by their symbols, which depend on the target, the features and even
//! the cargo subcommand. So the two builds differ only in the compiler's flags, and a profile is of
//! no use to another architecture.

use super::files;
use crate::release;
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The arguments of `cargo xtask bench`. With `--quick`, the store of `objects` would fit the page
/// cache, and its streamed lists and `prev_kv` would not train the reads of uncached pages.
const TRAINING: [&str; 3] = [
    "--skip-go --rounds 1 --quick --only puts,reads,watches,leases,members,memory,million",
    "--skip-go --rounds 1 --only put-1,get-1,members-1,updates-200,objects",
    "kubernetes --objects 50000 --updates 5000 --rate 1000 --members-rate 1000 --seconds 5 \
     --only compaction,list,save,killed,restart,quotas,audit,catch-up,defrag,members",
];

/// Counters that are mapped to a file cannot record the targets of indirect calls.
const NO_VALUE_PROFILE: &str = "-Cllvm-args=-disable-vp";

/// The path of `llvm-profdata`. It must match the compiler's LLVM, so rustup's copy comes first.
pub fn profdata() -> Result<PathBuf> {
    let libraries = files::output_of(Command::new("rustc").arg("--print=target-libdir"))?;
    let bundled = Path::new(libraries.trim()).with_file_name("bin/llvm-profdata");
    Ok(if bundled.is_file() { bundled } else { "llvm-profdata".into() })
}

/// Like [`release::build`], for this machine's architecture. It also builds `benchmark`.
pub fn build(command: &[&str], packages: &[&str]) -> Result<PathBuf> {
    let folder = harness::target_folder().join("pgo");
    if folder.exists() {
        std::fs::remove_dir_all(&folder).with_context(|| format!("remove {}", folder.display()))?;
    }
    let (counts, profile) = (folder.join("counts"), folder.join("etcd.profdata"));
    let packages = [packages, &["benchmark"]].concat();
    let instrumentation = [
        // Benchmarks kill their servers, so these two map the counters to a file.
        &format!("-Cprofile-generate={}%c", counts.display()),
        "-Cllvm-args=-runtime-counter-relocation",
        NO_VALUE_PROFILE,
        "-Cdebuginfo=0",
        // Zig cannot link the profiler's runtime.
        "-Clinker=cc",
    ];
    let trained = [command, &["--bin=etcd", "--bin=benchmark"]].concat();
    train(&release::build(&trained, &packages, &instrumentation)?)?;
    // Without `--sparse`, functions that the training never calls would be optimized for size.
    let merge = ["merge", "--sparse", "-o"];
    files::output_of(Command::new(profdata()?).args(merge).arg(&profile).arg(counts))?;
    let optimization = [&format!("-Cprofile-use={}", profile.display()), NO_VALUE_PROFILE];
    release::build(command, &packages, &optimization)
}

fn train(binaries: &Path) -> Result<()> {
    for arguments in TRAINING {
        eprintln!("training: cargo xtask bench {arguments}");
        let mut bench = Command::new(std::env::current_exe().context("find xtask")?);
        bench.arg("bench").args(arguments.split(' '));
        files::output_of(bench.env("OXETCD_BIN", binaries).env_remove("LLVM_PROFILE_FILE"))?;
    }
    Ok(())
}
