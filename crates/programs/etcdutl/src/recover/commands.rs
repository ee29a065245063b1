//! The commands of a recovery, as text for a POSIX shell.

use std::net::IpAddr;
use std::path::Path;

use data_dir::MemberDir;
use env::{Clock as _, RealClock};
use membership::{Member, Url};
use offline::error::{Result, failure};
use types::REVISION_BUMP;

use super::client_urls;
use super::survivor::Survivor;

/// A flag without its dashes, and its value; an empty one for a boolean flag.
type Flag = (&'static str, String);

/// The procedure that rebuilds the cluster from the first of `survivors`.
pub fn procedure(survivors: &[Survivor], may_lose_writes: bool) -> Result<String> {
    let best = &survivors[0];
    let has_run = |member: &&Member| member.has_published();
    let Some(own) = best.cluster.member(best.id).filter(has_run) else {
        let dir = best.dir.display();
        return Err(failure(format!(
            "the member in {dir} was removed or never became ready; leave it out"
        )));
    };

    let mut members: Vec<&Member> = best.cluster.members().filter(has_run).collect();
    // The survivor starts first. A learner comes last, because it keeps other members from joining.
    members.sort_by_key(|it| (it.id != own.id, it.is_learner, &it.attributes.name));
    let stays_learner = |member: &Member| member.is_learner && member.id != own.id;
    let voters = members.iter().filter(|member| !stays_learner(member));
    let voter_urls = Vec::from_iter(voters.flat_map(|voter| client_urls::own(voter, &members)));

    let mut text = "Stop all members, and never start the old directories again. Run each command on its\n\
        member's host, as the member's user. Add your TLS and tuning flags to `etcd`, and with TLS or\n\
        authentication the --join-* flags. Each `etcd` command is safe to keep in a unit file.\n\
        Under kubeadm, do not use --join: restore the survivor, and let kubeadm add the others.\n"
        .to_owned();
    let host = |member: &Member| best.name_of(member.id.get());
    let restore = restore(best, own, may_lose_writes)?;
    text.push_str(&format!("\n# On the host of {}, once:\n{restore}\n", host(own)));

    for member in &members {
        let stays_learner = stays_learner(member);
        let listened = client_urls::own(member, &members);
        // Clients that read the member list must not find a learner.
        let advertised = if stays_learner { &voter_urls[..1] } else { &listened[..] };
        let mut flags = start_flags(member, new_dir(survivors, member)?, &listened, advertised);
        flags.push(("join", voter_urls.join(",")));
        if stays_learner {
            flags.push(("join-as-learner", String::new()));
        }

        let when = if stays_learner { ", after the others have joined" } else { "" };
        let command = command(&["etcd"], &flags)?;
        let remark = url_remark(member, &listened);
        text.push_str(&format!("\n# On the host of {}{when}:\n{remark}{command}\n", host(member)));
    }

    // A doubt stays with the directory, and could keep the member out of service.
    if best.doubt.is_none() {
        text.push_str(&takeover(best, own, &client_urls::own(own, &members))?);
    }
    Ok(text)
}

/// The alternative that keeps the cluster ID. Its command is indented, so that a script which runs
/// the procedure's commands skips it.
fn takeover(best: &Survivor, own: &Member, listened: &[String]) -> Result<String> {
    let mut flags = start_flags(own, absolute(best)?, listened, listened);
    flags.push(("force-new-cluster", String::new()));
    let is_used = best.used_bump == Some(REVISION_BUMP);
    let amount = if is_used { REVISION_BUMP + 1 } else { REVISION_BUMP };
    flags.push(("force-new-cluster-bump-amount", amount.to_string()));

    let block = format!(
        "# On the host of {}, ONCE, and never in a unit file:\n{}{}",
        best.name_of(own.id.get()),
        url_remark(own, listened),
        command(&["etcd"], &flags)?
    );

    Ok(format!(
        "\nAlternatively, take over in place, instead of all commands above. This keeps the cluster ID\n\
         and v2 data, and old members exit once they reach the survivor. Until then, only you can stop\n\
         an old majority. It changes the directory, and compacts all history.\n\n    {}\n\n\
         When it serves, restart it without the last two flags, which Go etcd would obey again.\n\
         Then start the others with empty directories and --join={}.\n",
        block.replace('\n', "\n    "),
        checked_word(&listened.join(","))?
    ))
}

fn url_remark(member: &Member, listened: &[String]) -> &'static str {
    match member.attributes.client_urls.contains(&listened[0]) {
        true => "",
        false => "# It advertised another member's client URL. Its own is a guess, so check it.\n",
    }
}

fn restore(best: &Survivor, own: &Member, may_lose_writes: bool) -> Result<String> {
    let name = &own.attributes.name;
    let pairs: Vec<String> = own.peer_urls.iter().map(|url| format!("{name}={url}")).collect();
    // A second recovery from the same directory must not reuse the IDs of the first.
    let now = RealClock::new().wall().unix_seconds();

    let mut flags = vec![
        ("skip-hash-check", String::new()),
        ("name", name.clone()),
        ("data-dir", new_dir(std::slice::from_ref(best), own)?),
        ("initial-advertise-peer-urls", own.peer_urls.join(",")),
        ("initial-cluster", pairs.join(",")),
        ("initial-cluster-token", format!("recovered-{}-{now}", best.cluster_id)),
    ];
    // No revision can repeat, so watchers can resume and the history stays. Otherwise the default
    // bump also exceeds the revisions of an earlier recovery from the same directory.
    if !may_lose_writes {
        flags.push(("bump-revision", "0".to_owned()));
    }

    let database = MemberDir::inside(absolute(best)?.as_ref()).database().display().to_string();
    command(&["etcdutl", "snapshot", "restore", &database], &flags)
}

fn start_flags(
    member: &Member,
    dir: String,
    listened: &[String],
    advertised: &[String],
) -> Vec<Flag> {
    let peer_urls = &member.peer_urls;
    vec![
        ("name", member.attributes.name.clone()),
        ("data-dir", dir),
        ("listen-peer-urls", listen_urls(peer_urls)),
        ("initial-advertise-peer-urls", peer_urls.join(",")),
        ("listen-client-urls", listen_urls(listened)),
        ("advertise-client-urls", advertised.join(",")),
    ]
}

/// A listener needs an address, so a host name becomes all addresses.
fn listen_urls(advertised: &[String]) -> String {
    let listen = |text: &String| match text.parse::<Url>() {
        Ok(url) if !url.is_unix() && !is_address(url.hostname()) => {
            format!("{}://0.0.0.0:{}", url.scheme(), url.port())
        }
        _ => text.clone(),
    };
    let mut urls: Vec<String> = advertised.iter().map(listen).collect();
    urls.sort();
    urls.dedup();
    urls.join(",")
}

fn is_address(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok()
}

/// A path beside the member's directory if that is known, and otherwise beside the best survivor's.
/// It is absolute, because a relative one depends on how the member is started. It is named after the
/// old cluster, so a later recovery gets another one.
fn new_dir(survivors: &[Survivor], member: &Member) -> Result<String> {
    let old = match survivors.iter().find(|survivor| survivor.id == member.id) {
        Some(survivor) => absolute(survivor)?,
        None => {
            let name = format!("{}.etcd", member.attributes.name.replace('/', "_"));
            Path::new(&absolute(&survivors[0])?).with_file_name(name).display().to_string()
        }
    };
    Ok(format!("{old}.recovered-{:04x}", survivors[0].cluster_id.get() >> 48))
}

fn absolute(survivor: &Survivor) -> Result<String> {
    let path = std::fs::canonicalize(&survivor.dir)?.into_os_string().into_string();
    path.map_err(|path| failure(format!("the path {path:?} is not UTF-8")))
}

/// One flag per line.
fn command(words: &[&str], flags: &[Flag]) -> Result<String> {
    let words: Result<Vec<String>> = words.iter().map(|word| checked_word(word)).collect();
    let mut lines = vec![words?.join(" ")];
    for (name, value) in flags {
        lines.push(match value.as_str() {
            "" => format!("--{name}"),
            value => format!("--{name}={}", checked_word(value)?),
        });
    }
    Ok(lines.join(" \\\n  "))
}

/// Quotes a word. A name or URL comes from the data, where a control character suggests corruption.
pub fn checked_word(word: &str) -> Result<String> {
    if word.chars().any(char::is_control) {
        return Err(failure(format!("cannot print a command with {word:?}")));
    }
    Ok(display::shell_word(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text_in_a_shell() {
        assert_eq!(checked_word("http://a:1,b").ok().as_deref(), Some("http://a:1,b"));
        assert_eq!(checked_word("a b'$(c)").ok().as_deref(), Some(r"'a b'\''$(c)'"));
        assert!(checked_word("a\nb").is_err());
    }

    #[test]
    fn host_names_are_not_listened_on() {
        let urls = ["https://a.example:1", "https://b.example:1", "http://[::1]:2"];
        assert_eq!(listen_urls(&urls.map(String::from)), "http://[::1]:2,https://0.0.0.0:1");
    }
}
