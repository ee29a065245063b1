//! Fixtures that several test modules share.

pub mod golden;
pub mod test_dir;
