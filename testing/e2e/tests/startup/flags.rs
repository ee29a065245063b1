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
//! differences in `testdata/flag-differences.txt`, each with its reason and oxetcd's outcome. A
//! listed line that no longer differs fails the test.
//!
//! By default, every fifth line of the first class runs, and every listed one;
//! `OXETCD_FLAG_STRIDE=1` runs all of them.

use e2e::bad_flags::{Line, compare, lines, pins, starts, values};
use e2e::count;

#[test]
fn flag_values_are_handled_like_go_etcd() {
    let stride = usize::try_from(count("OXETCD_FLAG_STRIDE", 5)).unwrap();
    let listed = pins().cases().unwrap();
    let is_sampled =
        |(index, line): &(usize, Line)| index % stride == 0 || listed.contains(&line.show());
    let sampled = values::lines().into_iter().enumerate().filter(is_sampled);
    let lines: Vec<Line> = sampled.map(|(_, line)| line).collect();
    assert!(lines.len() * stride >= 2500, "{}", lines.len());
    compare("values", &lines);
}

#[test]
fn command_lines_are_handled_like_go_etcd() {
    compare("lines", &lines::lines());
}

#[test]
#[ignore = "long run"]
fn startup_outcomes_match_go_etcd() {
    starts::compare();
}
