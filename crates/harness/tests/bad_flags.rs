//! Bad flags and environment variables. The exit code and the error match those of Go etcd 3.5.16.
//!
//! | class | test |
//! |---|---|
//! | every integer, duration, boolean, URL and enum: out of range, negative, empty, invalid, in other notations; as flag and as variable | `flag_values_are_handled_like_go_etcd` |
//! | Go's flag syntax; repeated flags; rules between flags; duplicate URLs; unix, IPv6 and host name listeners; unknown, shadowed and empty variables | `command_lines_are_handled_like_go_etcd` |
//! | names and URLs in `--initial-cluster`, mismatched advertised URLs, addresses in use, accepted values at the limits of their type | `startup_outcomes_match_go_etcd` |
//!
//! Most lines are rejected, or fail on a data directory that is a regular file, which is checked
//! right after the flags. A flag that 3.5.16 lacks is compared with one of the same type that it
//! has. Changes since 3.5 are listed in `testdata/flags-changed-since-3.5.txt`, and oxetcd's own
//! differences in `testdata/flag-differences.txt`, each with its reason. A listed line that no
//! longer differs fails the test.
//!
//! CI runs a fixed subset of the first class; `OXETCD_FLAG_STRIDE=1` runs all of it.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

#[path = "support/bad_flags/mod.rs"]
mod bad_flags;
mod support;

use bad_flags::{Line, Lists, compare, lines, starts, values};

#[test]
fn flag_values_are_handled_like_go_etcd() {
    let stride = usize::try_from(support::count("OXETCD_FLAG_STRIDE", 5)).unwrap();
    let lines: Vec<Line> = values::lines().into_iter().step_by(stride).collect();
    assert!(lines.len() >= 500, "{}", lines.len());
    compare("values", lines, Lists::read());
}

#[test]
fn command_lines_are_handled_like_go_etcd() {
    compare("lines", lines::lines(), Lists::read());
}

#[test]
fn startup_outcomes_match_go_etcd() {
    starts::compare(Lists::read());
}
