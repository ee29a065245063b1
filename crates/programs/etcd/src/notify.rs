//! Notifies the service manager that the server is ready: sends `READY=1` to the socket in
//! `NOTIFY_SOCKET`, as systemd's `Type=notify` units expect.
//!
//! Does not know the server. Sends nothing if the variable is unset.

use std::ffi::{OsStr, OsString};
use std::io::{Error, ErrorKind, Result};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

const READY: &str = "READY=1";

/// The service manager's socket, if there is one.
pub fn socket() -> Option<OsString> {
    std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty())
}

/// Sends the notification and logs the result. That happens on a thread of its own, so a service
/// manager that does not read cannot block the server.
pub fn ready() {
    let Some(socket) = socket() else { return };
    tracing::info!("notifying init daemon");
    let thread = std::thread::Builder::new().name("notify".to_owned());
    if let Err(error) = thread.spawn(move || log(send(&socket, READY))) {
        log(Err(error));
    }
}

fn log(sent: Result<()>) {
    match sent {
        Ok(()) => tracing::info!("successfully notified init daemon"),
        Err(error) => tracing::error!(%error, "failed to notify systemd for readiness"),
    }
}

/// Sends to a socket in the file system, or to an abstract one, whose name begins with `@`.
/// Blocks while its queue is full, as it can be while a host boots.
pub fn send(socket: &OsStr, message: &str) -> Result<()> {
    let address = match socket.as_bytes() {
        [b'@', name @ ..] => env::os::abstract_socket(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    match UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address)? {
        sent if sent == message.len() => Ok(()),
        _ => Err(Error::from(ErrorKind::WriteZero)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use harness::Folder;

    fn received(manager: &UnixDatagram) -> Vec<u8> {
        manager.set_nonblocking(true).unwrap();
        let mut message = [0; 64];
        let length = manager.recv(&mut message).unwrap();
        message[..length].to_vec()
    }

    #[test]
    fn readiness_goes_to_the_socket_at_a_path() {
        let folder = Folder::new("notify").unwrap();
        let path = folder.path().join("notify");
        let manager = UnixDatagram::bind(&path).unwrap();
        send(path.as_os_str(), READY).unwrap();
        assert_eq!(received(&manager), b"READY=1");
    }

    #[test]
    fn readiness_goes_to_an_abstract_socket() {
        let name = format!("oxetcd-notify-{}", std::process::id());
        if env::os::IS_PORTABLE {
            return assert_eq!(
                send(OsStr::new("@a"), READY).unwrap_err().kind(),
                ErrorKind::Unsupported
            );
        }
        let address = env::os::abstract_socket(name.as_bytes()).unwrap();
        let manager = UnixDatagram::bind_addr(&address).unwrap();
        send(OsStr::new(&format!("@{name}")), READY).unwrap();
        assert_eq!(received(&manager), b"READY=1");
    }

    #[test]
    fn missing_socket_is_an_error() {
        let folder = Folder::new("notify").unwrap();
        let error = send(folder.path().join("none").as_os_str(), READY).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NotFound);
    }
}
