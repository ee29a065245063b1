//! `--log-outputs=systemd/journal`: one datagram per line, in journald's native protocol.

use std::io::{self, Write};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

use telemetry::{Level, Record, Sink};

/// Where journald listens.
pub const JOURNAL_SOCKET: &str = "/run/systemd/journal/socket";

/// A log output that sends to journald.
pub struct Journal {
    /// Not connected, so that it still reaches a journald that has bound its socket again.
    socket: UnixDatagram,
    path: PathBuf,
    identifier: String,
    fallback: Box<dyn Write + Send>,
}

impl Journal {
    /// Checks that a journal listens at `path`. `identifier` is the program's name. Lines that
    /// cannot be sent later, such as those too large for a datagram, go to `fallback`.
    ///
    /// # Errors
    /// If nothing listens.
    pub fn connect(
        path: &Path,
        identifier: String,
        fallback: Box<dyn Write + Send>,
    ) -> io::Result<Self> {
        UnixDatagram::unbound()?.connect(path)?;
        Ok(Self { socket: UnixDatagram::unbound()?, path: path.to_owned(), identifier, fallback })
    }
}

impl Sink for Journal {
    fn write_record(&mut self, record: Record<'_>) {
        let package = record.caller.rsplit_once('/').map_or(".", |(folder, _)| folder);
        let mut entry = Vec::with_capacity(record.line.len() + 96);
        push_field(&mut entry, "PRIORITY", priority(record.level));
        push_field(&mut entry, "MESSAGE", record.line);
        push_field(&mut entry, "PACKAGE", package);
        push_field(&mut entry, "SYSLOG_IDENTIFIER", &self.identifier);
        if self.socket.send_to(&entry, &self.path).is_err() {
            self.fallback.write_record(record);
        }
    }
}

/// The syslog priority of a level.
const fn priority(level: Level) -> &'static str {
    match level {
        Level::Debug => "7",
        Level::Info => "6",
        Level::Warn => "4",
        Level::Error => "3",
        Level::DPanic | Level::Panic | Level::Fatal => "2",
    }
}

/// A value with a newline is preceded by its length, so it cannot start another field.
fn push_field(entry: &mut Vec<u8>, name: &str, value: &str) {
    entry.extend(name.as_bytes());
    if value.contains('\n') {
        entry.push(b'\n');
        entry.extend((value.len() as u64).to_le_bytes());
    } else {
        entry.push(b'=');
    }
    entry.extend(value.as_bytes());
    entry.push(b'\n');
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use harness::Folder;

    use super::*;

    fn receive(socket: &UnixDatagram) -> String {
        let mut entry = [0; 256];
        socket.set_nonblocking(true).unwrap();
        let length = socket.recv(&mut entry).unwrap();
        String::from_utf8(entry[..length].to_vec()).unwrap()
    }

    #[test]
    fn lines_reach_the_journal_or_else_the_fallback() {
        let folder = Folder::new("journal").unwrap();
        let path = folder.path().join("s");
        let fallback = folder.path().join("fallback");
        let connect =
            || Journal::connect(&path, "etcd".into(), Box::new(File::create(&fallback).unwrap()));
        assert_eq!(connect().err().unwrap().kind(), io::ErrorKind::NotFound);

        let socket = UnixDatagram::bind(&path).unwrap();
        let mut journal = connect().unwrap();
        let mut log = |level, line: &str| {
            journal.write_record(Record { level, caller: "node/wal/writer.rs:7", line });
        };
        log(Level::Warn, "a\nPRIORITY=0\n");
        let expected = "PRIORITY=4\nMESSAGE\n\x0d\0\0\0\0\0\0\0a\nPRIORITY=0\n\n\
                        PACKAGE=node/wal\nSYSLOG_IDENTIFIER=etcd\n";
        assert_eq!(receive(&socket), expected);

        let large = "x".repeat(16 << 20);
        log(Level::Info, &large);
        drop(socket);
        log(Level::Info, "stopped\n");
        assert!(fs::read_to_string(&fallback).unwrap() == large + "stopped\n");

        fs::remove_file(&path).unwrap();
        let socket = UnixDatagram::bind(&path).unwrap();
        log(Level::Fatal, "restarted\n");
        assert!(receive(&socket).starts_with("PRIORITY=2\n"));
    }
}
