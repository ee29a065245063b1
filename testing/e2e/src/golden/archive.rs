//! The archives in `testdata/golden`: data directories written by Go etcd, and its responses before
//! it stopped.

use super::contents::Contents;
use serde_json::Value;
use std::path::{Path, PathBuf};

/// An archive of one member.
#[derive(Clone, Copy, Debug)]
pub struct Archive {
    /// Relative to `testdata/golden`, without `.tar.gz`.
    pub path: &'static str,
    /// The etcd version that wrote it, as `major.minor`.
    pub made_by: &'static str,
}

/// An unpacked archive.
#[derive(Debug)]
pub struct Unpacked {
    top: PathBuf,
}

impl Archive {
    /// Fails the calling test if the server under test is too old to open this archive.
    pub fn assert_readable(self) {
        if self.made_by != "3.5" {
            crate::require_oxetcd(&format!("etcd 3.5 cannot open {}", self.path));
        }
    }

    /// Unpacks an archive that has a single top-level directory.
    pub fn unpack(self, into: &Path) -> Unpacked {
        self.unpack_flat(into);
        let mut entries = std::fs::read_dir(into).unwrap();
        let top = entries.next().expect("the archive is not empty").unwrap().path();
        Unpacked { top }
    }

    /// Unpacks an archive whose files are at the top level.
    pub fn unpack_flat(self, into: &Path) -> Unpacked {
        harness::golden::unpack_into(self.path, into, &[]);
        Unpacked { top: into.to_owned() }
    }
}

impl Unpacked {
    /// The value for `--data-dir`.
    pub fn data_dir(&self) -> PathBuf {
        self.top.join("data")
    }

    /// The member's name, and its flags other than name, URLs and directories.
    pub fn flags(&self) -> (String, Vec<String>) {
        let text = std::fs::read_to_string(self.top.join("args.json")).unwrap();
        let flags: Vec<String> = serde_json::from_str(&text).unwrap();
        let name = flags.iter().find_map(|flag| flag.strip_prefix("--name="));
        let name = name.expect("the flags name the member").to_owned();
        let kept = |flag: &String| {
            ["--snapshot-count=", "--backend-batch-", "--initial-cluster-token="]
                .iter()
                .any(|start| flag.starts_with(start))
        };
        (name, flags.into_iter().filter(kept).collect())
    }

    /// A file in the directory `expected`.
    pub fn expected_text(&self, name: &str) -> Option<String> {
        std::fs::read_to_string(self.top.join("expected").join(name)).ok()
    }

    /// A JSON file in the directory `expected`.
    pub fn expected_json(&self, name: &str) -> Option<Value> {
        let text = self.expected_text(name)?;
        Some(serde_json::from_str(&text).unwrap_or_else(|error| panic!("{name}: {error}")))
    }

    /// The contents as served by the etcd that wrote the archive.
    pub fn expected(&self) -> Contents {
        super::expected::contents(self)
    }
}
