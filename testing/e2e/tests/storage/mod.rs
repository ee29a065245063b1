//! Data directories under a real server: layouts, versions, corruption, disk failures, SIGKILL.

mod copies;
mod corruption;
mod disk_faults;
mod foreign_directories;
mod golden;
mod index_file;
mod interrupted_calls;
mod kill_rounds;
mod long_values;
mod mixed_files;
mod no_ofd_locks;
mod operator_directories;
mod readers;
mod recovery;
mod replaced_directory;
mod rollback;
mod stored_format;
mod windows_drive;
