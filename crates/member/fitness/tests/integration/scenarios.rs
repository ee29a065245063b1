//! The files in `testdata`. As in raft's, a block has commands, `----`, and their expected output.
//! Members are letters, and `a` leads at first. `OXETCD_UPDATE_PINS=1` records the actual output.

use std::path::Path;

use fitness::{Action, Admission, Job};

use crate::cluster::{Cluster, Event, id, number};

fn name(number: usize) -> String {
    char::from(b'a' + number as u8).to_string()
}

/// Runs a command, and returns the lines of its output.
fn execute(cluster: &mut Cluster, line: &str) -> Vec<String> {
    let words: Vec<&str> = line.split(' ').collect();
    let member = |word: &str| usize::from(word.as_bytes()[0] - b'a');
    match words[..] {
        ["#", ..] => {}
        ["cluster", voters, "voters", learners, "learners"] => {
            *cluster = Cluster::new(voters.parse().unwrap(), learners.parse().unwrap(), None);
        }
        ["cluster", voters, "voters"] => *cluster = Cluster::new(voters.parse().unwrap(), 0, None),
        ["run", time] => return run(cluster, time.trim_end_matches('s').parse().unwrap()),
        ["priority", n, to] => {
            cluster.members[member(n)].own.settings.priority = to.parse().unwrap()
        }
        ["cut", one, other] => assert!(cluster.apply(Event::Cut(member(one), member(other)))),
        ["reconnect"] => cluster.cuts.clear(),
        ["fail-transfers"] => cluster.fails_transfers = true,
        ["corrupt-alarm", state] => {
            cluster.members.iter_mut().for_each(|it| it.own.alarms.is_corrupt = state == "on");
        }
        [verb, _, ..] => words[1..].iter().for_each(|word| change(cluster, verb, member(word))),
        _ => panic!("unknown command: {line}"),
    }
    Vec::new()
}

fn change(cluster: &mut Cluster, verb: &str, n: usize) {
    let others = cluster.voters().filter(|other| *other != n).map(id).collect();
    let member = &mut cluster.members[n];
    match verb {
        "fill" => assert!(cluster.apply(Event::Fill(n))),
        "free" => assert!(cluster.apply(Event::Free(n))),
        "slow" => assert!(cluster.apply(Event::Slow(n))),
        "diverge" => assert!(cluster.apply(Event::Diverge(n))),
        "restart" => assert!(cluster.apply(Event::Restart(n))),
        "remove" => assert!(cluster.apply(Event::Remove(n))),
        "supersede" => assert!(cluster.apply(Event::Supersede(n))),
        "elect" => cluster.elect(Some(n)),
        "quota-alarm" => cluster.no_space.push(id(n)),
        "kill" => member.down_for = u32::MAX,
        "mute" => member.late_for = u32::MAX,
        "unmute" => member.late_for = 0,
        "lag" => member.lags = true,
        "go" => member.is_go = true,
        "converge" => member.data = 0,
        "resync" => member.own.resync = Some(others),
        "hash-checks" => member.own.settings.has_hash_checks = true,
        "no-enforcement" => {
            let was_diverged = member.own.data.is_diverged();
            member.own.settings.enforces_agreement = false;
            member.own.data = Admission::new(false, Admission::GRACE);
            if was_diverged {
                member.own.data.exclude();
            }
        }
        _ => panic!("unknown command: {verb}"),
    }
}

/// Lists the actions with their seconds, and then the resulting state and reasons.
fn run(cluster: &mut Cluster, seconds: u32) -> Vec<String> {
    let start = cluster.seconds + 1;
    (0..seconds).for_each(|_| cluster.tick());
    let line = |(at, n, action)| format!("{}s {} {}", at - start, name(n), describe(action));
    let mut lines: Vec<String> = cluster.log.drain(..).map(line).collect();
    let up = || (0..cluster.members.len()).filter(|n| cluster.is_up(*n));
    let serving = Vec::from_iter(up().filter(|n| cluster.serves(*n)).map(name)).join(" ");
    lines
        .push(format!("leader={} serving=({serving})", cluster.leader.map_or("none".into(), name)));
    for n in up() {
        for reason in &cluster.members[n].core.conclusions().reasons {
            lines.push(format!("{} {}", name(n), reason.text(&|id| name(number(id)))));
        }
    }
    lines
}

fn describe(action: Action) -> String {
    match action {
        Action::Outage(outage, true) => format!("starts the outage {}", outage.name()),
        Action::Outage(outage, false) => format!("ends the outage {}", outage.name()),
        Action::Standing(standing) => format!("is nearly full: {standing:?}"),
        Action::Start(Job::HandOver(to, cause)) => {
            format!("hands over to {}: {cause}", name(number(to)))
        }
        Action::Start(Job::RaiseAlarm) => "raises NOSPACE".to_owned(),
        Action::Start(Job::DisarmAlarm) => "disarms NOSPACE".to_owned(),
        Action::Start(Job::DisarmAbandoned(of, _)) => {
            format!("disarms NOSPACE for {}", name(number(of)))
        }
        Action::Start(Job::Resync) => "resyncs".to_owned(),
        other => format!("{other:?}"),
    }
}

#[test]
fn each_file_has_its_recorded_output() {
    let rewrites = std::env::var_os("OXETCD_UPDATE_PINS").is_some();
    for file in Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata").read_dir().unwrap() {
        let (path, mut cluster, mut blocks) =
            (file.unwrap().path(), Cluster::default(), Vec::new());
        for block in std::fs::read_to_string(&path).unwrap().split("\n\n") {
            let (commands, expected) = block.split_once("\n----").unwrap();
            let lines = commands.lines().flat_map(|line| execute(&mut cluster, line));
            let output = Vec::from_iter(lines).join("\n");
            let actual = format!("{commands}\n----\n{output}\n");
            assert_eq!(cluster.violation, None, "{}:\n{actual}", path.display());
            assert!(rewrites || output == expected.trim(), "{}:\n{actual}", path.display());
            blocks.push(actual);
        }
        if rewrites {
            std::fs::write(path, blocks.join("\n")).unwrap();
        }
    }
}
