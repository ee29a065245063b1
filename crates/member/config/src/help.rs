//! `--version`, `--help`, and the usage line after a bad flag.

use crate::build::{Build, VERSION};
use crate::flag::{self, Flag, Kind, Status};
use crate::gates::{FeatureGates, Gate};
use proto::version::SERVER;
use std::fmt::Write as _;

/// The text reported in place of a Go version.
pub const GO_VERSION: &str = concat!("none (Rust ", env!("CARGO_PKG_RUST_VERSION"), ")");

/// The output of `etcd --version`: etcd's four lines, then oxetcd's version and build.
#[must_use]
pub fn version_text() -> String {
    let go = go_version_text();
    let build = Build::current();
    format!("{go}oxetcd Version: {VERSION}\noxetcd Build: {build}\n")
}

/// Only etcd's four lines, for installers whose search for "etcd Version" also finds oxetcd's.
pub fn go_version_text() -> String {
    let os = if cfg!(target_os = "macos") { "darwin" } else { std::env::consts::OS };
    let architecture = go_architecture();
    let build = Build::current();
    format!(
        "etcd Version: {SERVER}\n\
         Git SHA: {}\n\
         Go Version: {GO_VERSION}\n\
         Go OS/Arch: {os}/{architecture}\n",
        build.commit.unwrap_or("not provided"),
    )
}

/// The architecture's name in Go.
fn go_architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "x86" => "386",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

/// Printed on standard error after a bad flag, and with the help.
pub const USAGE: &str = "Usage:

  etcd [flags]
    Runs a member of a cluster.

  etcd --check-config [flags]
    Checks the settings and their files, and exits.

  etcd --version
    Prints versions.

  etcd -h | --help
    Prints all flags.

  etcd gateway start [flags]
    Forwards TCP connections to the members of a cluster.

  etcd grpc-proxy start [flags]
    Runs a gRPC proxy that caches reads and coalesces watches.

";

/// The flags that `--help` starts with. Each line fits 80 columns.
const COMMON: [(Flag, &str); 10] = [
    (Flag::name, "the member's name"),
    (Flag::data_dir, "where it stores its data"),
    (Flag::listen_client_urls, "where it listens for clients"),
    (Flag::advertise_client_urls, "the URLs at which clients reach it"),
    (Flag::listen_peer_urls, "where it listens for other members"),
    (Flag::advertise_peer_urls, "the URLs at which other members reach it"),
    (Flag::initial_cluster, "a new cluster's members, as NAME=PEER_URL,..."),
    (Flag::backup_url, "back up continuously to a directory or to S3"),
    (Flag::enable_ui, "serve the web console at /ui/"),
    (Flag::config_file, "a YAML file that replaces all other flags"),
];

const NO_EFFECT: &str = " Has no effect in oxetcd.";

/// All flags, for `--help`.
pub fn help_text() -> String {
    let mut out = "Usage: etcd [flags]\n\n\
        Without flags, etcd runs a cluster of one member at http://localhost:2379.\n\n\
        Common flags:\n"
        .to_owned();
    out.extend(COMMON.map(|(flag, help)| format!("  --{:<29}{help}\n", flag.name)));

    for (title, flags) in flag::groups() {
        write!(out, "\n{title}:\n").expect("writing to a string cannot fail");
        for flag in flags {
            write_flag(&mut out, flag);
        }
    }

    out.push_str("\nFeature gates (AllAlpha and AllBeta set all gates of a stage):\n");
    for (name, stage, is_on) in FeatureGates::default().with_stages() {
        let Some(gate) = Gate::named(name) else { continue };
        let remark = if gate.is_go_only() { NO_EFFECT } else { "" };
        writeln!(out, "  {name}={is_on} ({stage})\n    {}.{remark}", gate.help())
            .expect("writing to a string cannot fail");
    }

    out.push_str("\nGo etcd refuses the flags that are marked \"oxetcd only\".\n");
    out.push_str(
        "\nEach flag can also be set by a variable: --snapshot-count by ETCD_SNAPSHOT_COUNT.\n",
    );
    out
}

fn write_flag(out: &mut String, flag: &Flag) {
    let default = match (flag.kind, flag.name) {
        (Kind::Ignored, _) => String::new(),
        (_, "data-dir") => " '${name}.etcd'".to_owned(),
        _ => format!(" '{}'", flag.default),
    };
    writeln!(out, "  --{}{default}\n    {}", flag.name, describe(flag))
        .expect("writing to a string cannot fail");
}

/// The flag's help text, followed by its replacement or by the remark that it has no effect.
pub fn describe(flag: &Flag) -> String {
    let remark = match flag.status {
        Status::Supported | Status::Ignored => String::new(),
        Status::Alias(of) if flag::named(of).is_some_and(|of| of.status == Status::GoOnly) => {
            NO_EFFECT.to_owned()
        }
        Status::Gate(gate) if gate.is_go_only() => NO_EFFECT.to_owned(),
        Status::Alias(of) => format!(" Use --{of}."),
        Status::Gate(gate) => format!(" Use --feature-gates={}=true.", gate.name()),
        Status::GoOnly => NO_EFFECT.to_owned(),
    };
    format!("{}.{remark}", flag.help)
}
