//! Changes to a stopped member's data directory that take it out of service at its next start.

use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// The key that [`alter_data`] renames.
pub const MARKER: &str = "marker-of-the-majority";

/// Renames [`MARKER`], and removes the side files that would show that as corruption.
pub fn alter_data(data_dir: &Path) {
    let database = data_dir.join("member/snap/db");
    let bytes = std::fs::read(&database).unwrap();
    let windows = (0..).zip(bytes.windows(MARKER.len()));
    let found: Vec<_> = windows.filter(|(_, window)| *window == MARKER.as_bytes()).collect();
    assert!(!found.is_empty(), "the database lacks the marker");
    for (offset, _) in found {
        overwrite(data_dir, b"M", offset);
    }
    let side_files = ["sums", "index"].map(|it| data_dir.join(format!("member/db.{it}")));
    side_files.iter().filter(|it| it.exists()).for_each(|it| std::fs::remove_file(it).unwrap());
}

/// Overwrites both meta pages.
pub fn corrupt_database(data_dir: &Path) {
    overwrite(data_dir, &[b'#'; 8192], 0);
}

fn overwrite(data_dir: &Path, bytes: &[u8], offset: u64) {
    let file = std::fs::File::options().write(true).open(data_dir.join("member/snap/db"));
    file.unwrap().write_all_at(bytes, offset).unwrap();
}
