//! All programs wait for a standard stream that another program has made non-blocking.

use std::io::{ErrorKind, PipeReader, PipeWriter, Read, Write, pipe};
use std::process::{Command, Stdio};
use std::time::Duration;

use harness::poll::{until, within};
use harness::{Folder, Port};
use rustix::io::ioctl_fionbio;
use rustix::process::{Pid, Resource, Rlimit, prlimit};

use crate::fixture::{Background, Member, command, run};
use crate::running::program;

/// The time that a program gets to give up on its stream. On a busy machine it may not reach the
/// stream that soon, and the test then passes without proving anything.
const GIVE_UP_TIME: Duration = Duration::from_millis(500);

/// A non-blocking pipe that is full of zero bytes.
fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut writer) = pipe().unwrap();
    ioctl_fionbio(&writer, true).unwrap();
    loop {
        if let Err(error) = writer.write(&[0; 512]) {
            assert_eq!(error.kind(), ErrorKind::WouldBlock);
            return (reader, writer);
        }
    }
}

/// Reads what was written to a [`full_pipe`].
fn drain(mut reader: PipeReader) -> String {
    let mut text = String::new();
    reader.read_to_string(&mut text).unwrap();
    text.trim_start_matches('\0').to_owned()
}

/// Starts the command and closes this process's ends of its pipes.
fn start(mut command: Command) -> Background {
    Background(command.spawn().unwrap())
}

fn assert_waits(process: &mut Background, line: &str) {
    let exit = within(GIVE_UP_TIME, "the exit", || process.0.try_wait().unwrap());
    assert!(exit.is_err(), "{line}: {exit:?}");
}

#[test]
#[ignore = "needs Go etcd"]
fn tools_print_everything_to_a_full_pipe() {
    let member = Member::go();
    member.txn((0..100).map(|key| format!("put key/{key} {}", "v".repeat(2000))));
    let file = member.folder.path().join("db").display().to_string();
    member.ok(&format!("snapshot save {file}"));
    for (name, line) in [
        ("etcdctl", "get --prefix key/"),
        ("etcdctl", "export key/"),
        ("etcdctl", "lease list"),
        ("etcdctl", "put"),
        ("etcdutl", &format!("get {file} --prefix key/")),
        ("etcdutl", &format!("export {file} key/")),
        ("etcdutl", "hashkv"),
        ("etcd", "--version"),
        ("etcd", "--no-such-flag"),
    ] {
        let new_command = || match name {
            "etcdctl" => member.command(&program(name), line),
            _ => command(&program(name), line),
        };
        let expected = run(new_command());

        let (out_reader, out_writer) = full_pipe();
        let (error_reader, error_writer) = full_pipe();
        let mut command = new_command();
        command.stdin(Stdio::null()).stdout(out_writer).stderr(error_writer);
        let mut process = start(command);
        assert_waits(&mut process, line);

        let error = std::thread::spawn(|| drain(error_reader));
        assert!(drain(out_reader) == expected.out(), "{line}");
        assert_eq!(error.join().unwrap(), expected.err(), "{line}");
        assert_eq!(process.0.wait().unwrap().code(), Some(expected.code), "{line}");
    }
}

#[test]
#[ignore = "needs Go etcd"]
fn waiting_for_a_pipe_needs_no_descriptor() {
    let member = Member::go();
    member.txn((0..100).map(|key| format!("put key/{key} {}", "v".repeat(2000))));
    let line = "get --prefix key/";
    let expected = run(member.command(&program("etcdctl"), line));

    let (mut reader, writer) = full_pipe();
    let mut command = member.command(&program("etcdctl"), line);
    command.stdout(writer);
    let mut process = start(command);

    // The first byte of the output shows that the response has arrived.
    let mut byte = [0];
    while byte == [0] {
        reader.read_exact(&mut byte).unwrap();
    }
    let limit = Rlimit { current: Some(3), maximum: Some(3) };
    prlimit(Some(Pid::from_child(&process.0)), Resource::Nofile, limit).unwrap();

    // Small reads let the pipe fill up again and again.
    let mut output = byte.to_vec();
    while reader.read(&mut byte).unwrap() == 1 {
        output.push(byte[0]);
    }
    assert!(output == expected.out().as_bytes());
    assert!(process.0.wait().unwrap().success());
}

#[test]
#[ignore = "needs Go etcd"]
fn etcdctl_waits_for_its_input() {
    let member = Member::go();
    for (line, input, printed) in [
        ("put k", "value", "OK"),
        ("txn", "\nget k\n\n\n", "value"),
        ("user add u", "secret\nsecret\n", "User u created"),
        ("import new -", r#"{"key":"new","value":"v"}"#, "new"),
    ] {
        let (reader, mut writer) = pipe().unwrap();
        ioctl_fionbio(&reader, true).unwrap();
        let mut command = member.command(&program("etcdctl"), line);
        command.stdin(reader).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = start(command);
        assert_waits(&mut process, line);

        writer.write_all(input.as_bytes()).unwrap();
        drop(writer);
        let finished = process.finish();
        assert_eq!(finished.code, 0, "{line}: {}", finished.err());
        assert!(finished.out().contains(printed), "{line}: {}", finished.out());
    }
}

#[test]
fn server_keeps_the_lines_that_a_full_pipe_does_not_take() {
    const READY: &str = "ready to serve client requests";
    let folder = Folder::new("ctl-full-pipe").unwrap();
    let ports = [Port::take().unwrap(), Port::take().unwrap()];
    let [client, peer] = ports.each_ref().map(Port::url);
    let line = format!(
        "--log-outputs=stdout,stderr,log --listen-client-urls={client} \
         --advertise-client-urls={client} --listen-peer-urls={peer} \
         --initial-advertise-peer-urls={peer} --initial-cluster=default={peer}"
    );
    let (out_reader, out_writer) = full_pipe();
    let (error_reader, error_writer) = full_pipe();
    let mut command = command(&program("etcd"), &line);
    command.current_dir(folder.path()).stdout(out_writer).stderr(error_writer);
    let server = start(command);
    let log = || std::fs::read_to_string(folder.path().join("log")).unwrap_or_default();
    until(READY, || log().contains(READY));

    let outputs = [out_reader, error_reader].map(|reader| std::thread::spawn(|| drain(reader)));
    server.interrupt();
    let outputs = outputs.map(|output| output.join().unwrap());
    let log = log();
    let until_ready = log.split_once(READY).unwrap().0;
    for output in outputs {
        assert!(output.starts_with(until_ready), "{output}");
    }
}
