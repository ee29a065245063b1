//! Explains a directory without a member's data, which is often only the wrong path.

use std::path::{Path, PathBuf};

use data_dir::MemberDir;
use data_dir::state_file::StateFile;
use go_format::quote;

/// The most data directories that are named.
const NEIGHBORS_MAX: usize = 10;
/// How far `member/snap` and `member/wal` are below their data directory.
const PARENTS_MAX: usize = 2;

/// Lines that say what `dir` lacks, and which directories next to it have that.
pub fn describe(dir: &Path) -> String {
    let member = MemberDir::inside(dir);
    let cause = if member.state_file(StateFile::Lost).exists() {
        "its member was found to have lost it".to_owned()
    } else {
        format!("there are no entries in {}", shown(&member.wal()))
    };
    let mut text = format!("{} has no data: {cause}.\n", shown(dir));

    let neighbors = Vec::from_iter(neighbors(dir).iter().map(|it| shown(it)));
    if !neighbors.is_empty() {
        text.push_str(&format!("Did you mean the data directory {}?\n", neighbors.join(" or ")));
    }
    text
}

/// The data directories directly in `dir`, and the one that `dir` is a part of.
fn neighbors(dir: &Path) -> Vec<PathBuf> {
    let children = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|it| it.path());
    let absolute = dir.canonicalize().unwrap_or_default();
    let parents = absolute.ancestors().skip(1).take(PARENTS_MAX).map(Path::to_owned);

    let mut found = Vec::from_iter(parents.chain(children).filter(|it| has_files(it)));
    found.sort();
    found.truncate(NEIGHBORS_MAX);
    found
}

fn has_files(dir: &Path) -> bool {
    let member = MemberDir::inside(dir);
    member.database().exists() || member.wal().exists()
}

fn shown(path: &Path) -> String {
    quote(path.to_string_lossy().as_bytes())
}
