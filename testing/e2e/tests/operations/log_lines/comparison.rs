//! Compares the logs of one [life](super::life) on oxetcd and on Go etcd, through the rows of
//! `testdata/log-lines/shared.txt`. Every server must log its rows.
//!
//! Go's other lines are in `omitted.txt`, with the reasons. A line in neither file is only printed,
//! because many depend on timing.

use std::collections::BTreeSet;

use harness::{GoRelease, LogLine};
use serde_json::Value;

use super::{assert_well_formed, life};
use crate::operations::oxetcd;

const SHARED: &str = include_str!("../../../testdata/log-lines/shared.txt");
const OMITTED: &str = include_str!("../../../testdata/log-lines/omitted.txt");

/// A row of `shared.txt`, whose header explains the columns.
#[derive(Debug)]
struct Row {
    release: &'static str,
    level: &'static str,
    message: &'static str,
    fields: &'static str,
}

impl Row {
    fn parse(line: &'static str) -> Self {
        let columns: Vec<&str> = line.split('|').map(str::trim).collect();
        let [release, level, message, fields] = columns.try_into().expect(line);
        assert!(["all", "3.5", "3.7"].contains(&release), "{line}");
        Self { release, level, message, fields }
    }

    fn matches(&self, line: &LogLine) -> bool {
        let has_field = |field: &str| {
            if let Some((name, value)) = field.split_once('=') {
                return serde_json::from_str::<Value>(value).expect(field) == line.fields[name];
            }
            match field.split_once(':') {
                None => line.fields[field].is_string(),
                Some((name, "number")) => line.fields[name].is_number(),
                Some((name, "array")) => line.fields[name].is_array(),
                Some(_) => panic!("{field} has an unknown type"),
            }
        };
        line.level == self.level
            && has_message(line, self.message)
            && self.fields.split_whitespace().all(has_field)
    }
}

fn has_message(line: &LogLine, pattern: &str) -> bool {
    match pattern.strip_prefix("~ ") {
        Some(part) => line.message.contains(part),
        None => line.message.trim() == pattern,
    }
}

fn without_comments(file: &'static str) -> impl Iterator<Item = &'static str> {
    file.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

fn rows() -> impl Iterator<Item = Row> {
    without_comments(SHARED).map(Row::parse)
}

fn assert_has_rows(lines: &[LogLine], rows: impl Iterator<Item = Row>) {
    let mut missing = Vec::new();
    for row in rows.filter(|row| !lines.iter().any(|line| row.matches(line))) {
        let similar = lines.iter().find(|line| has_message(line, row.message));
        let similar = similar.map_or(&Value::Null, |line| &line.fields);
        missing.push(format!("{row:?}, but found {similar}"));
    }
    assert!(missing.is_empty(), "the log lacks {} rows:\n{}", missing.len(), missing.join("\n"));
}

fn print_unlisted(lines: &[LogLine]) {
    let listed: Vec<_> = rows().map(|row| row.message).chain(without_comments(OMITTED)).collect();
    let unlisted = lines.iter().filter(|line| !listed.iter().any(|it| has_message(line, it)));
    for message in unlisted.map(|line| &line.message).collect::<BTreeSet<_>>() {
        println!("unlisted: {message}");
    }
}

fn check_go(release: GoRelease) {
    let log = e2e::runtime().block_on(life::run(&release.etcd().unwrap(), release));
    let lines: Vec<_> = log.lines().map(LogLine::parse).collect();
    print_unlisted(&lines);

    let applies = |row: &Row| row.release == "all" || release.version().starts_with(row.release);
    assert_has_rows(&lines, rows().filter(applies));
}

#[test]
#[ignore = "needs strace"]
fn oxetcd_logs_the_shared_lines() {
    let log = e2e::runtime().block_on(life::run(&oxetcd(), GoRelease::V3_7));
    let lines: Vec<_> = log.lines().map(LogLine::parse).collect();
    assert_has_rows(&lines, rows());
    assert_well_formed(&log);
}

#[test]
#[ignore = "needs strace"]
fn go_3_5_logs_the_shared_lines() {
    check_go(GoRelease::V3_5);
}

#[test]
#[ignore = "needs strace, and builds Go etcd"]
fn go_3_7_logs_the_shared_lines() {
    check_go(GoRelease::V3_7);
}
