//! The file `member/restored-alarms`: the old cluster's alarms, which the member disarms at its first
//! start (`docs/dev/formats/side-files.md`).

use backend::Bucket;
use backend::schema::alarm;
use data_dir::MemberDir;
use data_dir::state_file::{self, StateFile, StateFiles};
use proto::etcdserverpb::AlarmMember;
use std::time::Duration;

use crate::database::Database;
use crate::error::Result;
use crate::member_dir::OfflineMember as _;

/// Lists the alarms of a staged database, if it has any.
pub(super) fn record(member: &MemberDir) -> Result<()> {
    let rows = Database::open(&member.database(), Duration::ZERO)?.state.rows(Bucket::Alarm)?;
    let alarms = rows.iter().filter_map(|(key, _)| alarm::decode(key).ok());
    let lines: Vec<_> = alarms.map(|it| format!("{:x} {}\n", it.member_id, it.alarm)).collect();
    if lines.is_empty() {
        return Ok(());
    }
    Ok(member.state_files().write(StateFile::RestoredAlarms, &lines.concat())?)
}

/// Reads the file, if there is one.
pub fn load(files: StateFiles<'_>) -> Result<Option<Vec<AlarmMember>>, state_file::Error> {
    let parse = |line: &str| {
        let (id, kind) = line.split_once(' ')?;
        Some(AlarmMember {
            member_id: u64::from_str_radix(id, 16).ok()?,
            alarm: kind.parse().ok()?,
        })
    };
    files.parse(StateFile::RestoredAlarms, |text| text.lines().map(parse).collect())
}
