//! The file `member/restored-from`: when and from which point the directory was restored. It is only
//! displayed.

use backup::layout::format_time;
use data_dir::MemberDir;
use data_dir::state_file::{StateFile, StateFiles};
use env::Disk;
use std::path::Path;

use crate::error::Result;
use crate::member_dir::OfflineMember as _;

/// Writes the file of a staged member.
pub fn record(member: &MemberDir, now_ms: u64, point: &str) -> Result<()> {
    let line = format!("{} from {point}\n", format_time(now_ms));
    Ok(member.state_files().write(StateFile::RestoredFrom, &line)?)
}

/// The line in the directory `member`. An unreadable file is logged, since nothing depends on it.
pub fn load(disk: &dyn Disk, member: &Path) -> Option<String> {
    match StateFiles::new(disk, member).read(StateFile::RestoredFrom) {
        Ok(line) => Some(line?.trim_end().to_owned()),
        Err(error) => {
            tracing::warn!(%error, "the last restore is unknown");
            None
        }
    }
}
