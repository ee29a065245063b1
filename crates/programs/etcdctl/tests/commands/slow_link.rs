//! Transfers over a slow or distant link, with the default timeouts.

use std::io::Read as _;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;

use harness::{Background, Folder, LinkDelay, Port, Proxy, Route};

use crate::fixture::{Member, command, etcdctl, run};

#[test]
#[ignore = "outlasts the default --command-timeout twice"]
fn export_and_import_finish_at_30_kb_a_second() {
    let member = Member::oxetcd();
    for key in 0..4 {
        member.ok(&format!("put k/{key} {}", "v".repeat(45_000)));
    }
    let values = member.ok("get --prefix k/");

    let link = Arc::new(LinkDelay::new(0));
    link.throttle(8 * 30_000);
    let target: SocketAddr = member.endpoint().parse().unwrap();
    let route = Route { target, source: target.ip(), forward: Arc::clone(&link), back: link };
    let port = Port::take().unwrap();
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port.number()));
    let _proxy = Proxy::start(address, move |_| Some(route.clone())).unwrap();
    let through_link = |line: &str| {
        let finished =
            run(command(&etcdctl(), &format!("--endpoints={address} --dial-timeout=30s {line}")));
        assert_eq!(finished.code, 0, "{line}: {}", finished.err());
        finished.out()
    };

    let file = member.folder.path().join("keys");
    std::fs::write(&file, through_link("export k/")).unwrap();
    member.ok("del --prefix k/");
    through_link(&format!("import k/ {} --yes", file.display()));
    assert!(member.ok("get --prefix k/") == values);
}

#[test]
fn snapshot_save_opens_a_stream_window_of_16_mib() {
    const INITIAL_WINDOW_SIZE: [u8; 2] = [0, 4];
    let folder = Folder::new("window").unwrap();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let line = format!(
        "--endpoints={} --dial-timeout=1m snapshot save db",
        listener.local_addr().unwrap()
    );
    let _save = Background(command(&etcdctl(), &line).current_dir(folder.path()).spawn().unwrap());

    let (mut connection, _) = listener.accept().unwrap();
    let mut read = |bytes: usize| {
        let mut buffer = vec![0; bytes];
        connection.read_exact(&mut buffer).unwrap();
        buffer
    };
    let _preface = read(24);
    let frame_header = read(9);
    let settings = read(frame_header[2].into());

    let window = settings.chunks(6).find_map(|it| it.strip_prefix(&INITIAL_WINDOW_SIZE));
    assert_eq!(window.unwrap(), (16_u32 << 20).to_be_bytes());
}
