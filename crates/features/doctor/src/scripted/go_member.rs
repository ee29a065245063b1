//! Turns a scripted member into a Go member, with only the facts of `testdata/go-member.tsv`.

use proto::etcdserverpb::StatusResponse;
use proto::version::{V3_5, Version};

use super::{Release, Scripted};
use crate::migration::Pages;

/// The facts that a release gives through `source`. One before 3.5 gets those of 3.5.
fn recorded(version: &str, source: &str) -> Vec<&'static str> {
    let version = version.parse::<Version>().unwrap().max(V3_5);
    let mut facts = Vec::new();
    for row in include_str!("../../testdata/go-member.tsv").lines() {
        if let [since, from, fact] = Vec::from_iter(row.split('\t'))[..]
            && from == source
            && format!("{since}.0").parse::<Version>().unwrap() <= version
        {
            facts.push(fact);
        }
    }
    facts
}

impl Scripted {
    /// Runs this release of Go etcd, with the member's status and connections.
    pub fn run_go(&mut self, version: &str) {
        assert_eq!(recorded(version, "Report"), ["unimplemented"]);
        assert_eq!(recorded(version, "SelfCheck"), ["unimplemented"]);
        assert_eq!(recorded(version, "MemberList"), ["members"]);

        self.release = Release::Go;
        self.status = self.go_status(version);
        self.metrics = Some(self.go_metrics(version));
    }

    fn go_status(&self, version: &str) -> StatusResponse {
        let own = &self.status;
        // The fixture shows a healthy voter, in which these two are empty.
        let mut status = StatusResponse {
            errors: own.errors.clone(),
            is_learner: own.is_learner,
            ..StatusResponse::default()
        };
        for field in recorded(version, "Status") {
            match field {
                "header" => status.header = own.header,
                "version" => status.version = version.to_owned(),
                "db_size" => status.db_size = own.db_size,
                "leader" => status.leader = own.leader,
                "raft_index" => status.raft_index = own.raft_index,
                "raft_term" => status.raft_term = own.raft_term,
                "raft_applied_index" => status.raft_applied_index = own.raft_applied_index,
                "db_size_in_use" => status.db_size_in_use = own.db_size_in_use,
                "storage_version" => status.storage_version.clone_from(&own.storage_version),
                "db_size_quota" => status.db_size_quota = own.db_size_quota,
                "downgrade_info" => {
                    status.downgrade_info = Some(own.downgrade_info.clone().unwrap_or_default());
                }
                _ => panic!("unknown field {field}"),
            }
        }
        status
    }

    fn go_metrics(&self, version: &str) -> String {
        let mut text = String::new();
        for series in recorded(version, "/metrics") {
            let line = format!("{series}\n").replace("LOCAL", &format!("{:x}", self.info.id));
            if !line.contains("PEER") {
                text += &line;
                continue;
            }
            for peer in self.peers.iter().filter(|peer| peer.connected) {
                text += &line.replace("PEER", &format!("{:x}", peer.id));
            }
        }
        text
    }

    /// Changes or removes a series, which the Go member must have.
    pub fn set_metric(&mut self, series: &str, value: Option<f64>) {
        let text = self.metrics.as_mut().unwrap();
        let old = text.lines().find(|line| line.split(' ').next() == Some(series)).unwrap();
        let new = value.map(|value| format!("{series} {value}")).unwrap_or_default();
        *text = text.replace(old, &new);
    }

    /// The pages of a Go member that was started with `flags`.
    pub fn go_pages(&self, flags: &str) -> Pages {
        let [key] = recorded(&self.status.version, "/debug/vars")[..] else { panic!("no key") };
        let words = Vec::from_iter(["etcd"].into_iter().chain(flags.split_whitespace()));
        let variables = Ok(serde_json::json!({ key: words }).to_string());
        Pages { member_id: self.info.id, variables, serves_v2: false }
    }
}
