//! For the command lines and files of the flag tests, the check exits as a real start does.
//!
//! The lines have fixed addresses, so they run in private networks. `OXETCD_CHECK_STRIDE=1` runs all.

use std::fs::{self, File};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;

use e2e::bad_flags::{Line, WIDTH, lines, starts, values};
use e2e::{count, in_parallel};
use harness::{Background, Folder, Namespaces, poll};

use super::super::config_files::{BAD_VALUES, REFUSED};
use super::{CREATING_EDIT, FATAL_EDITS};

/// Parts of the errors that need a port, a peer, a name server or a write to the data directory.
const NEEDS_A_START: &[&str] = &[
    ": bind: ",
    "listen tcp: lookup ",
    "cannot fetch cluster info from peer urls",
    "create /proc/nowhere",
];

/// A command line, and the content of `etcd.yaml`.
type Case = (Line, &'static str);

fn line(words: &str) -> Line {
    Line { arguments: words.split(' ').map(str::to_owned).collect(), ..Line::default() }
}

fn start_line(template: &str) -> Line {
    let words = format!(
        "--listen-client-urls=$CLIENT --listen-peer-urls=$PEER \
         --initial-advertise-peer-urls=$PEER {template}"
    );
    let words = words
        .replace("$CLIENT", "http://127.0.0.1:$PORT")
        .replace("$PEER", "http://127.0.0.1:2380")
        .replace("$PORT", "2379")
        .replace("$FOLDER", "/proc/self/cwd");
    line(&words)
}

fn cases() -> Vec<Case> {
    let stride = count("OXETCD_CHECK_STRIDE", 47) as usize;
    let mut directed = lines::lines();
    directed.extend(starts::lines().iter().map(|it| start_line(it)));
    // The directed lines are a tenth as many, and differ more from each other.
    let directed = directed.into_iter().step_by(stride.div_ceil(10));
    let sampled = values::lines().into_iter().step_by(stride).chain(directed);

    let edits = FATAL_EDITS.iter().map(|(edit, _)| *edit).chain([CREATING_EDIT]);
    let files = edits.chain(REFUSED).chain(BAD_VALUES);
    let files = files.map(|content| (line("--config-file=etcd.yaml"), content));
    sampled.map(|line| (line, "")).chain(files).collect()
}

/// The exit code of a start, or 0 once it is ready, and its last line.
fn start(mut command: Command, folder: &Path) -> (i32, String) {
    let notifications = UnixDatagram::bind(folder.join("notify")).unwrap();
    notifications.set_nonblocking(true).unwrap();
    let output = File::create(folder.join("output")).unwrap();
    command.env("NOTIFY_SOCKET", folder.join("notify"));
    command.stdout(output.try_clone().unwrap()).stderr(output);
    let mut server = Background(command.spawn().unwrap());

    let code = poll::until(&format!("{command:?} is ready or exits"), || {
        let mut message = [0; 512];
        let length = notifications.recv(&mut message).unwrap_or(0);
        if String::from_utf8_lossy(&message[..length]).contains("READY=1") {
            return Some(0);
        }
        server.0.try_wait().unwrap().map(|status| status.code().unwrap_or(-1))
    });
    let output = fs::read_to_string(folder.join("output")).unwrap();
    (code, output.lines().last().unwrap_or_default().to_owned())
}

fn disagreement((line, content): &Case, program: &Path) -> Option<String> {
    let folder = Folder::new("check").unwrap();
    let folder = folder.path();
    fs::write(folder.join("etcd.yaml"), content).unwrap();
    let command = |line: &Line| line.command(program, folder, "data".as_ref());

    let mut checked = line.clone();
    checked.arguments.insert(0, "--check-config".to_owned());
    let check = harness::finish(command(&checked));
    let case = format!("{} {content:?}", line.show());
    assert_eq!(fs::read_dir(folder).unwrap().count(), 1, "{case}: the check created a file");

    let (code, last_line) = start(command(line), folder);
    let is_excused = check.code == 0 && NEEDS_A_START.iter().any(|it| last_line.contains(it));
    (check.code != code && !is_excused).then(|| {
        format!("{case}\ncheck {}: {}start {code}: {last_line}\n", check.code, check.err())
    })
}

#[test]
#[ignore = "needs root"]
fn the_check_agrees_with_a_start() {
    let program = harness::oxetcd().unwrap().join("etcd");
    let cases = cases();
    let offsets = Vec::from_iter(0..WIDTH);
    let found = in_parallel(&offsets, WIDTH, |&offset| {
        let network = Namespaces::new(1).unwrap();
        network.enter().unwrap();
        let own = cases.iter().skip(offset).step_by(WIDTH);
        Vec::from_iter(own.filter_map(|case| disagreement(case, &program)))
    });
    let found = found.concat();
    println!("{} of {} cases disagree", found.len(), cases.len());
    assert!(found.is_empty(), "{}", found.join("\n"));
}
