//! What a member makes of what the others say of it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use membership::{Change, InitialCluster};
use types::ClusterId;

use crate::network::{Answer, Asking, Identity, Peers, Question, Resolving};

use super::*;

/// Members who answer what is given, in turn, each the last answer for ever, and say how far they have
/// come, if that is known.
struct Script(Mutex<BTreeMap<String, Vec<Option<Vec<Member>>>>>, BTreeMap<&'static str, Reach>);

impl Network for Script {
    fn ask(&self, question: Question) -> Asking {
        let mut answers = self.0.lock().unwrap();
        let answers = answers.get_mut(&question.url).expect("it is one of them");
        let members = if answers.len() > 1 { answers.remove(0) } else { answers[0].clone() };
        let answer = members.ok_or_else(|| "connection refused".to_owned()).map(|members| Answer {
            status: 200,
            cluster: Some(ClusterId(1)),
            body: Member::list_to_json(&members).into(),
            reach: self.1.get(&*question.url).copied(),
            ..Answer::default()
        });
        Box::pin(std::future::ready(answer))
    }

    fn resolve(&self, _host: &str) -> Resolving {
        unreachable!("nothing is to be resolved")
    }

    fn enter(&self, _identity: &Identity) -> Arc<dyn Peers> {
        unreachable!("nobody enters")
    }
}

fn founders() -> Vec<Member> {
    let initial: InitialCluster = "a=http://a:1,b=http://b:1,c=http://c:1".parse().unwrap();
    initial.members("token").unwrap()
}

fn local(members: &[Member], name: &str) -> Option<MemberId> {
    members.iter().find(|member| member.attributes.name == name).map(|member| member.id)
}

/// The first so many founders, of whom the named have told their client URLs.
fn list(count: usize, started: &[&str]) -> Option<Vec<Member>> {
    let mut members = founders();
    members.sort_by(|one, other| one.attributes.name.cmp(&other.attributes.name));
    members.truncate(count);
    for member in &mut members {
        if started.contains(&&*member.attributes.name) {
            member.attributes.client_urls = vec!["http://x:2".to_owned()];
        }
    }
    Some(members)
}

/// What `a` makes of the answers of the others, round by round, until it is settled.
async fn verdicts(b: Vec<Option<Vec<Member>>>, c: Vec<Option<Vec<Member>>>) -> Vec<Verdict> {
    verdicts_of(b, c, BTreeMap::new()).await
}

async fn verdicts_of(
    b: Vec<Option<Vec<Member>>>,
    c: Vec<Option<Vec<Member>>>,
    reaches: BTreeMap<&'static str, Reach>,
) -> Vec<Verdict> {
    let answers = [("http://b:1".to_owned(), b), ("http://c:1".to_owned(), c)];
    let network = Script(Mutex::new(answers.into()), reaches);
    let members = founders();
    let mut witnesses = Witnesses::new(local(&members, "a").unwrap(), &members);
    let mut verdicts = Vec::new();
    while verdicts.len() < 5 && verdicts.last().is_none_or(|last| *last == Verdict::Open) {
        verdicts.push(witnesses.ask(&network).await);
    }
    verdicts
}

/// What a database says that has these members.
fn database(members: Vec<Member>) -> Cluster {
    let mut cluster = Cluster::default();
    for member in members {
        cluster.apply(&Change::Add(member));
    }
    cluster
}

/// `b` and `c` answer the same for ever.
fn answering(b: Option<Vec<Member>>, c: Option<Vec<Member>>) -> Script {
    let answers = [("http://b:1".to_owned(), vec![b]), ("http://c:1".to_owned(), vec![c])];
    Script(Mutex::new(answers.into()), BTreeMap::new())
}

/// `a` knew only of `b`. While `c` is away, the two are no standstill that would end a probation.
async fn assert_no_standstill(mut witnesses: Witnesses) {
    let network = answering(list(3, &["a", "b", "c"]), None);
    assert_eq!(witnesses.ask(&network).await, Verdict::Known);
    assert!(!witnesses.are_too_few(&network).await);
}

#[tokio::test]
async fn those_who_were_guessed_do_not_pass_for_all_voters() {
    let me = local(&founders(), "a").unwrap();
    assert_no_standstill(Witnesses::new(me, []).hearing_of(list(2, &[]).unwrap())).await;
}

#[tokio::test]
async fn those_whom_an_old_database_names_do_not_pass_for_all_voters() {
    let me = local(&founders(), "a").unwrap();
    assert_no_standstill(Witnesses::of(me, &database(list(2, &[]).unwrap()))).await;
}

#[tokio::test]
async fn who_is_known_to_be_removed_does_not_keep_up_a_standstill() {
    let mut cluster = database(founders());
    cluster.apply(&Change::Remove(local(&founders(), "c").unwrap()));
    let mut witnesses = Witnesses::of(local(&founders(), "a").unwrap(), &cluster);
    let network = answering(list(3, &["a", "b", "c"]), None);
    assert_eq!(witnesses.ask(&network).await, Verdict::Known);
    assert!(witnesses.are_too_few(&network).await);
}

/// By the database of `a`, `c` votes and `b` learns. Since then `b` was promoted and `c` removed.
#[tokio::test]
async fn a_learner_is_asked_when_the_voters_are_gone() {
    let mut old = list(3, &["b", "c"]).unwrap();
    old[1].is_learner = true;
    let mut witnesses = Witnesses::of(old[0].id, &database(old.clone())).hearing_of(old);
    let network = answering(list(2, &["b"]), None);
    for verdict in [Verdict::Open, Verdict::Open, Verdict::NewToAll] {
        assert_eq!(witnesses.ask(&network).await, verdict);
    }
}

/// `c` is a learner that has missed that the other voters were removed, and answers before `b` does.
#[tokio::test]
async fn a_learner_that_lags_behind_is_not_asked_once_a_voter_answers() {
    let initial: InitialCluster =
        "a=http://a:1,b=http://b:1,c=http://c:1,d=http://d:1,e=http://e:1".parse().unwrap();
    let mut old = initial.members("token").unwrap();
    for member in old.iter_mut().filter(|member| member.attributes.name == "c") {
        (member.is_learner, member.attributes.client_urls) = (true, vec!["http://x:2".to_owned()]);
    }
    let is_left = |member: &&Member| !["d", "e"].contains(&&*member.attributes.name);
    let left: Vec<Member> = old.iter().filter(is_left).cloned().collect();
    let (b, c) = (vec![None, Some(left)], vec![Some(old.clone())]);
    let answers = [("b", b), ("c", c), ("d", vec![None]), ("e", vec![None])];
    let answers = answers.map(|(name, answers)| (format!("http://{name}:1"), answers));
    let network = Script(Mutex::new(answers.into()), BTreeMap::new());
    let mut witnesses = Witnesses::new(local(&old, "a").unwrap(), []).hearing_of(old);
    for verdict in [Verdict::Open, Verdict::Open, Verdict::NewToAll] {
        assert_eq!(witnesses.ask(&network).await, verdict);
    }
}

#[tokio::test]
async fn who_knows_no_voter_names_the_urls_that_do_not_answer() {
    let me = local(&founders(), "a").unwrap();
    let mut witnesses = Witnesses::new(me, []).hearing_of(list(2, &[]).unwrap());
    assert_eq!(witnesses.ask(&answering(None, None)).await, Verdict::Open);
    assert_eq!(witnesses.silent(), ["http://b:1"]);
}

#[tokio::test]
async fn those_who_have_not_heard_of_a_member_do_not_say_who_its_voters_are() {
    let without = || list(3, &["b", "c"]).map(|members| members[1..].to_vec());
    assert_eq!(verdicts(vec![without()], vec![without()]).await, [Verdict::Open; 5]);
}

#[tokio::test]
async fn who_replays_its_log_is_not_believed_yet() {
    use Verdict::{Known, New, NewToAll, Open};
    let down = || vec![None];
    // What etcd answers in the first moments after a restart.
    let replaying = vec![list(0, &[]), list(1, &[]), list(3, &[]), list(3, &["a", "b", "c"])];
    assert_eq!(verdicts(down(), replaying).await, [Open, Open, Open, Known]);
    let stands_in = vec![list(0, &[]), None, list(3, &["b", "c", "a"])];
    assert_eq!(verdicts(stands_in, down()).await, [Open, Open, Known]);
    // What it answers for as long as nobody has had a leader.
    assert_eq!(verdicts(down(), vec![list(3, &[])]).await, [Open, New]);
    assert_eq!(verdicts(vec![list(3, &["b", "c"])], down()).await, [Open, New]);
    assert_eq!(verdicts(vec![list(3, &[]), None], vec![None, list(3, &[])]).await.len(), 3);
    // `c` was removed.
    assert_eq!(verdicts(vec![list(2, &[])], down()).await, [Open, Open, NewToAll]);
    assert_eq!(verdicts(down(), down()).await, [Open; 5]);
}

/// It may have acknowledged something before anybody heard where it serves.
#[tokio::test]
async fn who_is_unknown_to_a_cluster_that_has_begun_is_not_taken_for_new() {
    use Verdict::{Behind, New, NewToAll, Open};
    let fresh = || vec![list(3, &[])];
    let begun = || vec![list(3, &["b", "c"])];
    assert_eq!(verdicts(fresh(), fresh()).await, [Open, NewToAll]);
    assert_eq!(verdicts(begun(), begun()).await, [Open, New]);
    assert_eq!(verdicts(fresh(), begun()).await, [Open, New]);
    let reach = |term, last, index| Reach { term: Term(term), last: (Term(last), Index(index)) };
    let (b, c) = (("http://b:1", reach(7, 4, 9)), ("http://c:1", reach(5, 5, 8)));
    assert_eq!(verdicts_of(begun(), begun(), [b].into()).await, [Open, New]);
    let behind = Behind(reach(7, 5, 8));
    assert_eq!(verdicts_of(begun(), begun(), [b, c].into()).await, [Open, behind]);
    // They were killed before they knew that what their leader began is committed.
    assert_eq!(verdicts_of(fresh(), fresh(), [b, c].into()).await, [Open, behind]);
}

/// A leader that could not store what it began may be gone with it.
#[tokio::test]
async fn who_has_lost_the_entries_of_a_leader_does_not_speak_of_one() {
    let members = founders();
    let mut witnesses = Witnesses::new(local(&members, "a").unwrap(), &members);
    for (term, knows) in [(1, false), (2, true), (1, false)] {
        let reach = Reach { term: Term(2), last: (Term(term), Index(3)) };
        let answers = [("http://b:1", vec![list(3, &[])]), ("http://c:1", vec![None])];
        let answers = answers.map(|(url, answers)| (url.to_owned(), answers)).into();
        witnesses.ask(&Script(Mutex::new(answers), [("http://b:1", reach)].into())).await;
        assert_eq!(witnesses.know_a_leader(), knows);
    }
}

/// What the first of so many members makes of it that some of the others answer, in a cluster that has
/// begun without it, and say how far they have come; the rest are away.
async fn verdict_of(count: usize, answering: &[Option<Reach>]) -> Verdict {
    let names = &["a", "b", "c", "d", "e", "f"][..count];
    let flags: Vec<String> = names.iter().map(|name| format!("{name}=http://{name}:1")).collect();
    let initial: InitialCluster = flags.join(",").parse().unwrap();
    let mut members = initial.members("token").unwrap();
    for member in members.iter_mut().filter(|member| member.attributes.name != "a") {
        member.attributes.client_urls = vec!["http://x:2".to_owned()];
    }
    let urls = ["http://b:1", "http://c:1", "http://d:1", "http://e:1", "http://f:1"];
    let reaches = urls.iter().zip(answering).filter_map(|(url, reach)| Some((*url, (*reach)?)));
    let answers = urls.iter().enumerate().map(|(number, url)| {
        let answer = (number < answering.len()).then(|| members.clone());
        ((*url).to_owned(), vec![answer])
    });
    let network = Script(Mutex::new(answers.collect()), reaches.collect());
    let mut witnesses = Witnesses::new(local(&members, "a").unwrap(), &members);
    assert_eq!(witnesses.ask(&network).await, Verdict::Open);
    witnesses.ask(&network).await
}

/// Each quorum that a new member could have been part of has one of those who answer.
#[tokio::test]
async fn so_few_may_be_away_that_they_are_no_quorum_with_the_new_member() {
    use Verdict::{Behind, New, NewToAll, Open};
    let reach = |index| Some(Reach { term: Term(2), last: (Term(2), Index(index)) });
    assert_eq!(verdict_of(3, &[reach(5)]).await, New);
    assert_eq!(verdict_of(4, &[None; 2]).await, NewToAll);
    assert_eq!(verdict_of(5, &[reach(5); 2]).await, New);
    assert_eq!(verdict_of(5, &[reach(5), reach(7), reach(6)]).await, Behind(reach(7).unwrap()));
    assert_eq!(verdict_of(5, &[reach(5), None, reach(6)]).await, New);
    assert_eq!(verdict_of(6, &[None; 2]).await, Open);
    assert_eq!(verdict_of(6, &[None; 3]).await, NewToAll);
}

/// A founder who has heard of nothing since names one who was removed, and does not answer any more.
#[tokio::test]
async fn who_was_removed_since_the_founding_is_not_waited_for() {
    let named = |names: &[&str], client_urls: &[&str]| {
        let flags: Vec<String> =
            names.iter().map(|name| format!("{name}=http://{name}:1")).collect();
        let initial: InitialCluster = flags.join(",").parse().unwrap();
        let mut members = initial.members("token").unwrap();
        for member in members.iter_mut().filter(|member| member.attributes.name == "d") {
            member.attributes.client_urls = client_urls.iter().map(ToString::to_string).collect();
        }
        members
    };
    let founding = named(&["a", "b", "c", "d", "e"], &[]);
    let since = named(&["a", "b", "c", "d"], &["http://x:2"]);
    let answers = [("b", Some(&founding)), ("c", Some(&since)), ("d", Some(&since)), ("e", None)];
    let answers = answers.map(|(name, list)| (format!("http://{name}:1"), vec![list.cloned()]));
    let network = Script(Mutex::new(answers.into()), BTreeMap::new());
    let mut witnesses = Witnesses::new(local(&founding, "a").unwrap(), &founding);
    let mut last = Verdict::Open;
    for _ in 0..3 {
        last = witnesses.ask(&network).await;
    }
    assert_eq!(last, Verdict::NewToAll);
}

/// `f` has taken the place of `e`, which `c` has missed. Their lists together name six voters, and
/// have four in common; but there are five, of whom two quorums may share only `a`.
#[tokio::test]
async fn lists_that_differ_by_a_replacement_do_not_pass_for_an_even_number_of_voters() {
    let flags = ["a", "b", "c", "d", "e", "f"].map(|name| format!("{name}=http://{name}:1"));
    let initial: InitialCluster = flags.join(",").parse().unwrap();
    let mut all = initial.members("token").unwrap();
    for member in all.iter_mut().filter(|member| member.attributes.name != "a") {
        member.attributes.client_urls = vec!["http://x:2".to_owned()];
    }
    let without = |name: &str| -> Option<Vec<Member>> {
        Some(all.iter().filter(|member| member.attributes.name != name).cloned().collect())
    };
    let (old, new) = (without("f"), without("e"));
    let answers = [("b", new.clone()), ("c", old.clone()), ("d", None), ("e", None), ("f", new)];
    let answers = answers.map(|(name, list)| (format!("http://{name}:1"), vec![list]));
    let network = Script(Mutex::new(answers.into()), BTreeMap::new());
    let mut witnesses = Witnesses::new(local(&all, "a").unwrap(), &old.unwrap());
    let mut last = Verdict::Open;
    for _ in 0..3 {
        last = witnesses.ask(&network).await;
    }
    assert_eq!(last, Verdict::New);
}
