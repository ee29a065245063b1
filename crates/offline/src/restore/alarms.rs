//! The file `member/restored-alarms`: the old cluster's alarms, which the member disarms at its first
//! start (`docs/formats/side-files.md`).

use backend::Bucket;
use backend::schema::alarm;
use env::{Disk, OpenMode, RealDisk};
use proto::etcdserverpb::AlarmMember;
use std::path::Path;
use std::time::Duration;

use crate::data_dir::MemberDir;
use crate::database::Database;
use crate::error::{IoContext as _, Result};

/// The name of the file in `member`.
pub const FILE_NAME: &str = "restored-alarms";
const BYTES_MAX: usize = 64 << 10;

/// Lists the alarms of a staged database, if it has any.
pub(super) fn record(member: &MemberDir) -> Result<()> {
    let rows = Database::open(&member.database(), Duration::ZERO)?.state.rows(Bucket::Alarm)?;
    let alarms = rows.iter().filter_map(|(key, _)| alarm::decode(key).ok());
    let lines: Vec<_> = alarms.map(|it| format!("{:x} {}\n", it.member_id, it.alarm)).collect();
    if lines.is_empty() {
        return Ok(());
    }
    let path = member.0.join(FILE_NAME);
    let file = RealDisk.open(&path, OpenMode::Truncate).context("create", &path)?;
    file.write_at(lines.concat().as_bytes(), 0).context("write", &path)?;
    file.sync_all().context("sync", &path)
}

/// Reads the file. An unusable one counts as none.
pub fn load(disk: &dyn Disk, path: &Path) -> Option<Vec<AlarmMember>> {
    let (file, mut bytes) = (disk.open(path, OpenMode::Read).ok()?, vec![0; BYTES_MAX]);
    let len = file.read_at(&mut bytes, 0).ok()?;
    let parse = |line: &str| {
        let (id, kind) = line.split_once(' ')?;
        Some(AlarmMember {
            member_id: u64::from_str_radix(id, 16).ok()?,
            alarm: kind.parse().ok()?,
        })
    };
    str::from_utf8(&bytes[..len]).ok()?.lines().map(parse).collect()
}
