//! Follows `docs/two-sites.md` with TLS and auth. Frozen processes stand for a site that is cut off.

use std::collections::{BTreeMap, BTreeSet};

use e2e::operator::{Shell, member};
use harness::{Background, Port, poll, reference};
use rustix::process::Signal;
use serde_json::Value;

const MANUAL: &str = include_str!("../../../../docs/two-sites.md");
const BUMP: i64 = 1_000_000_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    OneAndOne,
    TwoAndTwo,
    Learner,
}

/// The members `a`, `b` and `c` are at the main site, and `s` and `t` at the second. `g` runs Go etcd.
#[derive(Default)]
struct Sites {
    running: BTreeMap<&'static str, Background>,
    shell: Shell,
    /// Each member's client port. Its peer port is the next.
    client_ports: BTreeMap<&'static str, u16>,
    reserved: Vec<Port>,
}

impl Sites {
    fn start_with(voters: &[&'static str]) -> Self {
        let mut sites = Self::default();
        sites.reserve("drill");
        let members = Vec::from_iter(voters.iter().map(|name| sites.reserve(name))).join(",");
        sites.shell.ok(&format!(
            "etcdutl init --members={members} --out=pki; mkdir backup
             echo \"backup-url: file://$PWD/backup\" | tee -a pki/?/etcd.yaml
             echo 'max-cluster-version: \"3.5\"' | tee -a pki/?/etcd.yaml"
        ));
        sites.shell.keep_leader();
        voters.iter().for_each(|name| sites.start(name));
        sites.shell.setup = ". pki/root.env".to_owned();
        sites.shell.wait_for_health();
        sites.shell.change_auth("etcdctl auth enable --create-root");
        sites
    }

    fn reserve(&mut self, name: &'static str) -> String {
        let text = member(name, &mut self.reserved);
        self.client_ports.insert(name, self.reserved[self.reserved.len() - 2].number());
        text
    }

    fn add_folder(&mut self, name: &'static str) {
        let member = self.reserve(name);
        self.shell.ok(&format!("etcdutl cert member {member} --dir=pki"));
    }

    fn url(&self, name: &str) -> String {
        format!("https://127.0.0.1:{}", self.client_ports[name])
    }

    fn start(&mut self, name: &'static str) {
        let line = format!("exec etcd --config-file=pki/{name}/etcd.yaml");
        self.running.insert(name, self.shell.spawn(&line));
    }

    fn kill(&mut self, name: &str) {
        self.running.remove(name);
    }

    fn signal(&self, name: &str, signal: Signal) {
        harness::signal(&self.running[name].0, signal).unwrap();
    }

    /// Runs a code block under `heading` for the member `name`, which replaces the manual's `a`.
    fn follow(&mut self, heading: &str, block: usize, name: &'static str) {
        let section = MANUAL.split_once(&format!("# {heading}\n")).unwrap().1;
        let block = section.split("```sh\n").nth(block + 1).unwrap().split_once("```").unwrap().0;
        // The mark keeps a free port that is also one of the manual's from being replaced again.
        let mut text = block.replace("\\\n", "").replace("127.0.0.1:", "127.0.0.1!");
        let [own, survivor, drill] = [name, "s", "drill"].map(|it| self.client_ports[it]);
        for (manual, free) in [(12379, own), (22379, survivor), (32379, drill), (32380, drill + 1)]
        {
            text = text.replace(&format!("!{manual}"), &format!(":{free}"));
        }
        for line in text.replace("pki/a/", &format!("pki/{name}/")).lines() {
            if line.starts_with("etcd ") {
                self.running.insert(name, self.shell.spawn(&format!("exec {line}")));
            } else {
                self.shell.ok(line);
            }
        }
    }

    fn command(&self, name: &str, arguments: &str) -> String {
        format!("ETCDCTL_ENDPOINTS={} etcdctl {arguments}", self.url(name))
    }

    /// Repeats an `etcdctl` command until it succeeds, and returns its output.
    fn etcdctl(&self, name: &str, arguments: &str) -> String {
        let line = self.command(name, arguments);
        poll::until(&line, || self.shell.run(&line).into_result())
    }

    fn json(&self, name: &str, arguments: &str) -> Value {
        serde_json::from_str(&self.etcdctl(name, &format!("{arguments} -w json"))).unwrap()
    }

    fn put(&self, name: &str, key: &str) -> i64 {
        self.json(name, &format!("put {key} value"))["header"]["revision"].as_i64().unwrap()
    }

    fn keys(&self, name: &str) -> String {
        words(&self.etcdctl(name, "get '' --prefix --keys-only"))
    }

    fn start_learner(&mut self) {
        let voter = self.url("a");
        self.shell.ok(&format!(
            "printf 'join-as-learner: true\nadvertise-client-urls: {voter}\n' >>pki/s/etcd.yaml"
        ));
        self.start("s");
    }

    fn wait_for_key(&self, name: &str, key: &str) {
        let get = self.command(name, &format!("get {key} --consistency=s"));
        self.shell.wait_for(&get, |it| it.contains("value"));
    }

    fn wait_for_voters(&self, count: usize) {
        let is_voter = |line: &&str| line.contains(", started,") && line.ends_with(", false");
        let list = self.command("s", "member list");
        self.shell.wait_for(&list, |it| it.lines().filter(is_voter).count() == count);
    }

    fn drill(&mut self) {
        self.kill("s");
        self.follow("A safe drill", 0, "s");
        self.start("s");
        self.follow("A safe drill", 1, "drill");
        assert_eq!(self.keys("drill"), "early");
        assert!(self.put("drill", "drill") > BUMP && self.put("a", "early") < BUMP);
        self.kill("drill");
    }

    fn add_go_member(&mut self) {
        self.add_folder("g");
        let peer = |name: &str| format!("https://127.0.0.1:{}", self.client_ports[name] + 1);
        // An addition whose response is lost has still happened, so the list decides.
        let add = self.command("s", &format!("member add g --peer-urls={}", peer("g")));
        let list = self.command("s", "member list");
        self.shell.wait_for(&format!("{add} >&2 || sleep 1; {list}"), |it| it.contains(&peer("g")));
        let all = self.running.keys().chain(&["g"]).map(|name| format!("{name}={}", peer(name)));
        let line = format!(
            "cd pki/g; printf 'initial-cluster: {}\ninitial-cluster-state: existing\n' >>etcd.yaml
             exec {:?} --config-file=etcd.yaml",
            Vec::from_iter(all).join(","),
            reference().unwrap().program("etcd")
        );
        self.running.insert("g", self.shell.spawn(&line));
    }

    fn assert_equal_hashes(&self, revision: i64) {
        let hash_of = |name: &&str| {
            let found = &self.json(name, &format!("endpoint hashkv --rev={revision}"))[0]["HashKV"];
            (found["hash"].as_u64().unwrap(), found["compact_revision"].as_i64().unwrap())
        };
        let hashes = BTreeSet::from_iter(self.running.keys().map(hash_of));
        assert_eq!(hashes.len(), 1, "{hashes:?}");
    }

    fn assert_backup_restores(&self, revision: i64) {
        let url = "file://$PWD/backup";
        let restore =
            format!("etcdutl snapshot restore {url} --to-revision={revision} --data-dir=new");
        self.shell
            .wait_for(&format!("{restore} && echo done || sleep 1"), |it| it.ends_with("done\n"));
        let restored = self.shell.run("etcdutl get new '' --prefix --keys-only");
        assert_eq!(words(&restored.out()), self.keys("s"), "{}", restored.err());
    }
}

fn words(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

fn take_over_and_return(layout: Layout) -> Sites {
    let (main, second): (&[_], &[_]) = match layout {
        Layout::OneAndOne => (&["a"], &["s"]),
        Layout::TwoAndTwo => (&["a", "b"], &["s", "t"]),
        Layout::Learner => (&["a", "b", "c"], &[]),
    };
    let voters = [main, second].concat();
    let mut sites = Sites::start_with(&voters);
    sites.put("a", "early");
    if layout == Layout::Learner {
        sites.add_folder("s");
        sites.start_learner();
    }
    sites.wait_for_key("s", "early");
    sites.etcdctl("a", "backup now");
    sites.drill();

    // The last write reaches only a bare quorum.
    sites.kill(if layout == Layout::Learner { "s" } else { "t" });
    let last = sites.put("a", "last");
    main.iter().for_each(|name| sites.signal(name, Signal::STOP));
    sites.kill("s");
    sites.follow("Choose the survivor", 0, "s");
    if layout == Layout::Learner {
        sites.follow("Choose the survivor", 1, "s");
    } else {
        let plan = sites.shell.run("etcdutl recover plan pki/[st]/data").out();
        assert!(plan.contains("survivor is \"s\".\nNo acknowledged write is lost"), "{plan}");
    }
    sites.follow("Start it once with the bump", 0, "s");
    assert_eq!(sites.keys("s"), if layout == Layout::Learner { "early" } else { "early last" });
    assert!(last < BUMP && sites.put("s", "new") > BUMP);
    let watch = sites.shell.run(&sites.command("s", &format!("watch new --rev={}", last + 1)));
    assert!(watch.err().contains("required revision has been compacted"), "{}", watch.err());
    assert_eq!(sites.json("s", "auth status")["enabled"], true);
    sites.etcdctl("s", "backup now");
    sites.kill("s");
    sites.follow("Restart it as usual", 0, "s");

    main.iter().for_each(|name| sites.signal(name, Signal::CONT));
    for name in main {
        let mut old = sites.running.remove(name).unwrap();
        assert!(poll::until("an old member exits", || old.0.try_wait().unwrap()).success());
    }
    for name in voters.into_iter().filter(|name| *name != "s") {
        sites.follow("The way back", 0, name);
        sites.wait_for_voters(sites.running.len());
    }
    sites.add_go_member();
    let revision = sites.put("g", "rejoined");
    assert!((BUMP..2 * BUMP).contains(&revision), "{revision}");
    sites.assert_equal_hashes(revision);
    sites.assert_backup_restores(revision);
    sites
}

#[test]
fn one_of_two_voters_takes_over() {
    take_over_and_return(Layout::OneAndOne);
}

#[test]
#[ignore = "long run"]
fn larger_layout_of_two_and_two_voters() {
    take_over_and_return(Layout::TwoAndTwo);
}

#[test]
#[ignore = "long run"]
fn larger_layout_of_three_voters_and_a_learner() {
    let mut sites = take_over_and_return(Layout::Learner);
    sites.kill("s");
    sites.etcdctl("a", "member remove s");
    sites.shell.ok("rm -r pki/s/data");
    sites.start_learner();
    sites.wait_for_key("s", "rejoined");
    assert_eq!(sites.etcdctl("a", "member list").matches(", true").count(), 1);
}
