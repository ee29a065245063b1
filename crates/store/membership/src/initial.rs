//! The `--initial-cluster` members, for bootstrapping a cluster or joining one.
//!
//! Host names are resolved by a function that the caller supplies.
//!
//! Invariant: the URLs of each name are sorted.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use types::MemberId;

use crate::{Attributes, Member, Url, UrlError, ids};
use go_format::split_host_port;
use go_format::{quote, quote_list};

/// Resolves the host of a URL to `address:port`, or returns the reason for the failure.
pub type Resolve<'a> = &'a dyn Fn(&Url) -> Result<String, String>;

/// The names and peer URLs of the `--initial-cluster` flag. Prints as in Go etcd.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct InitialCluster {
    /// The peer URLs of each name, sorted.
    pub urls: BTreeMap<String, Vec<Url>>,
}

/// Why an initial cluster configuration is invalid.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InitialError {
    /// Two members would have the same id.
    #[error("member exists with identical ID {0}")]
    SameId(MemberId),
    /// A member would have the reserved id 0.
    #[error("cannot use 0 as member id")]
    NoId,
    /// The local member's name is not listed.
    #[error("couldn't find local name {} in the initial cluster configuration", quote(.0))]
    NotNamed(String),
    /// A URL is listed twice.
    #[error("initial cluster {0} has duplicate url")]
    DuplicateUrl(InitialCluster),
    /// The local member advertises other URLs than are listed for it. The text starts with Go etcd's.
    #[error("{0}")]
    Advertised(String),
    /// The existing cluster has more or fewer members than are listed.
    #[error("member count is unequal")]
    Count,
    /// A member of the existing cluster is not listed.
    #[error(
        "PeerURLs: no match found for existing member ({id}, {urls}), last resolver error ({reason})"
    )]
    NoMatch {
        /// The id of the unmatched member.
        id: MemberId,
        /// The peer URLs of the unmatched member.
        urls: String,
        /// Why the last comparison failed.
        reason: String,
    },
}

impl FromStr for InitialCluster {
    type Err = UrlError;

    /// Parses `name=url,name=url`. A name may appear several times. Spaces around names and URLs
    /// are ignored.
    fn from_str(text: &str) -> Result<Self, UrlError> {
        let mut texts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for pair in text.split(',').filter(|pair| !pair.trim().is_empty()) {
            let (name, url) = pair.split_once('=').unwrap_or((pair, ""));
            texts.entry(name.trim()).or_default().push(url);
        }

        let explain = |error| {
            let expected = "name=URL pairs, such as a=http://10.0.0.1:2380,b=http://10.0.0.2:2380";
            UrlError(format!("{error}; got {}, expected {expected}", quote(text)))
        };
        let mut urls = BTreeMap::new();
        for (name, listed) in texts {
            urls.insert(name.to_owned(), Url::parse_all(&listed).map_err(explain)?);
        }
        Ok(Self { urls })
    }
}

impl fmt::Display for InitialCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs = self
            .urls
            .iter()
            .flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")));
        let mut pairs: Vec<String> = pairs.collect();
        pairs.sort();
        f.write_str(&pairs.join(","))
    }
}

impl InitialCluster {
    fn has_duplicate_url(&self) -> bool {
        let mut seen = BTreeSet::new();
        !self.urls.values().flatten().all(|url| seen.insert(url))
    }

    /// Validates the configuration for joining an existing cluster.
    ///
    /// # Errors
    /// [`InitialError::NotNamed`], [`InitialError::DuplicateUrl`].
    pub fn verify_join(&self, name: &str) -> Result<(), InitialError> {
        if !self.urls.contains_key(name) {
            return Err(InitialError::NotNamed(name.to_owned()));
        }
        if self.has_duplicate_url() {
            return Err(InitialError::DuplicateUrl(self.clone()));
        }
        Ok(())
    }

    /// Validates the configuration for bootstrapping a new cluster. The local member must be listed
    /// with the URLs that it advertises.
    ///
    /// # Errors
    /// As for [`verify_join`](Self::verify_join), and [`InitialError::Advertised`].
    pub fn verify_bootstrap(
        &self,
        name: &str,
        advertised: &[Url],
        resolve: Resolve<'_>,
    ) -> Result<(), InitialError> {
        let listed = self.urls.get(name);
        let listed = listed.ok_or_else(|| InitialError::NotNamed(name.to_owned()))?;

        if let Err(reason) = check_equivalent_urls(&sorted(advertised), listed, resolve) {
            let mut text = mismatch(name, advertised, listed, &reason);
            // Cloned hosts may share a name, which Go's text does not point to.
            if listed.len() > advertised.len() {
                text.push_str(&format!(
                    "; the name {} appears {} times in --initial-cluster, which means one member \
                     with several peer URLs: if they are different members, give each its own name",
                    quote(name),
                    listed.len()
                ));
            }
            return Err(InitialError::Advertised(text));
        }

        self.verify_join(name)
    }

    /// The initial members in id order, which is the order in which each of them writes them all to
    /// its empty raft log.
    ///
    /// # Errors
    /// [`InitialError::SameId`], [`InitialError::NoId`].
    pub fn members(&self, token: &str) -> Result<Vec<Member>, InitialError> {
        let mut members = BTreeMap::new();
        for (name, urls) in &self.urls {
            let id = ids::initial_member_id(urls, token);
            if id == MemberId(0) {
                return Err(InitialError::NoId);
            }

            let member = Member {
                id,
                peer_urls: urls.iter().map(Url::to_string).collect(),
                is_learner: false,
                attributes: Attributes { name: name.clone(), client_urls: Vec::new() },
            };
            if members.insert(id, member).is_some() {
                return Err(InitialError::SameId(id));
            }
        }
        Ok(members.into_values().collect())
    }
}

/// Assigns the existing cluster's ids to a joining member's configured members. Members are matched
/// by peer URLs, resolving host names if necessary.
///
/// # Errors
/// [`InitialError::Count`], [`InitialError::NoMatch`].
pub fn assign_ids(
    mut local: Vec<Member>,
    existing: &[Member],
    resolve: Resolve<'_>,
) -> Result<Vec<Member>, InitialError> {
    if local.len() != existing.len() {
        return Err(InitialError::Count);
    }

    let mut existing: Vec<&Member> = existing.iter().collect();
    existing.sort_by_key(|member| member.id);
    local.sort_by_key(|member| member.id);
    for member in existing {
        let mut reason = String::new();
        let found = local.iter_mut().find(|named| {
            match check_equivalent_url_texts(&member.peer_urls, &named.peer_urls, resolve) {
                Ok(()) => true,
                Err(difference) => {
                    reason = difference;
                    false
                }
            }
        });
        match found {
            Some(named) => named.id = member.id,
            None => {
                let urls = format!("[{}]", member.peer_urls.join(" "));
                return Err(InitialError::NoMatch { id: member.id, urls, reason });
            }
        }
    }

    // The adopted ids may be in another order.
    local.sort_by_key(|member| member.id);
    Ok(local)
}

fn check_equivalent_url_texts(
    one: &[String],
    other: &[String],
    resolve: Resolve<'_>,
) -> Result<(), String> {
    let parse = |texts: &[String]| -> Result<Vec<Url>, String> {
        let fault = |text: &String| format!("failed to parse string to URL: {}", quote(text));
        texts.iter().map(|text| text.parse().map_err(|_| fault(text))).collect()
    };
    check_equivalent_urls(&parse(one)?, &parse(other)?, resolve)
}

/// Checks that two URL lists name the same endpoints, either as written or after resolving host
/// names (etcd's `pkg/netutil`).
///
/// # Errors
/// How the lists differ, in Go etcd's wording.
pub fn check_equivalent_urls(
    one: &[Url],
    other: &[Url],
    resolve: Resolve<'_>,
) -> Result<(), String> {
    if one.len() != other.len() {
        return Err(format!("len({}) != len({})", quote_list(one), quote_list(other)));
    }

    // Lists that are equal as written need no name server.
    if different(&sorted(one), &sorted(other)).is_none() {
        return Ok(());
    }

    let resolved = |urls: &[Url]| -> Result<Vec<Url>, String> {
        urls.iter().map(|url| resolved(url, resolve)).collect()
    };
    let one = sorted(&resolved(one)?);
    let other = sorted(&resolved(other)?);
    match different(&one, &other) {
        None => Ok(()),
        Some((one, other)) => {
            let one = quote(one.to_string());
            let other = quote(other.to_string());
            Err(format!("resolved urls: {one} != {other}"))
        }
    }
}

/// Describes, in Go etcd's wording, how a member's advertised URLs differ from its listed ones.
fn mismatch(name: &str, advertised: &[Url], listed: &[Url], reason: &str) -> String {
    let texts = |urls: &[Url]| urls.iter().map(Url::to_string).collect::<BTreeSet<_>>();
    let listed = texts(listed);
    let wanted = texts(advertised);
    let pairs = |urls: &mut dyn Iterator<Item = &String>| {
        urls.map(|url| format!("{name}={url}")).collect::<Vec<_>>().join(",")
    };
    let all = wanted.iter().cloned().collect::<Vec<_>>().join(",");

    let missing = pairs(&mut listed.difference(&wanted));
    if !missing.is_empty() {
        return format!(
            "--initial-cluster has {missing} but missing from \
             --initial-advertise-peer-urls={all} ({reason})"
        );
    }

    let named = pairs(&mut wanted.iter());
    let missing = wanted.difference(&listed).cloned().collect::<Vec<_>>().join(",");
    if !missing.is_empty() {
        return format!(
            "--initial-advertise-peer-urls has {missing} but missing from \
             --initial-cluster={named}"
        );
    }

    format!("failed to resolve {all} to match --initial-cluster={named} ({reason})")
}

fn different<'a>(one: &'a [Url], other: &'a [Url]) -> Option<(&'a Url, &'a Url)> {
    one.iter().zip(other).find(|(one, other)| !one.is_equivalent(other))
}

fn sorted(urls: &[Url]) -> Vec<Url> {
    let mut urls = urls.to_vec();
    urls.sort();
    urls
}

fn resolved(url: &Url, resolve: Resolve<'_>) -> Result<Url, String> {
    let name = split_host_port(url.host()).map(|(name, _)| name);
    if matches!(url.scheme(), "unix" | "unixs") || name == Some("localhost") {
        return Ok(url.clone());
    }
    let fault = |reason: String| format!("failed to resolve {} ({reason})", quote(url.to_string()));
    let address = resolve(url).map_err(fault)?;
    url.with_host(&address).map_err(|error| fault(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn initial(text: &str) -> InitialCluster {
        text.parse().unwrap()
    }

    fn no_names(url: &Url) -> Result<String, String> {
        Err(format!("no such host {}", url.host()))
    }

    fn names(url: &Url) -> Result<String, String> {
        Ok(url.host().replace("one", "10.0.0.1").replace("two", "10.0.0.2"))
    }

    #[test]
    fn initial_cluster_flag_is_parsed_and_printed() {
        let cluster = initial("b=http://b:1,,a=http://a:2,a=http://a:1");
        assert_eq!(cluster.to_string(), "a=http://a:1,a=http://a:2,b=http://b:1");
        assert_eq!(cluster.urls["a"].len(), 2);
        assert_eq!(initial(" b = http://b:1, a=http://a:2 ,\na =http://a:1, "), cluster);
        assert!(!cluster.has_duplicate_url());
        assert!(initial("a=http://a:1,b=http://a:1").has_duplicate_url());
        assert_eq!(initial(""), InitialCluster::default());
        assert!("a".parse::<InitialCluster>().is_err());
        assert!("a=http://x".parse::<InitialCluster>().is_err());
    }

    #[test]
    fn initial_members_are_in_id_order() {
        let cluster = initial(
            "m1=http://127.0.0.1:23312,m2=http://127.0.0.1:23322,m3=http://127.0.0.1:23332",
        );
        let members = cluster.members("golden-traffic").unwrap();
        let json: Vec<String> = members.iter().map(Member::to_json).collect();
        // As in the first three entries of golden/traffic-m1.
        assert_eq!(
            json,
            [
                r#"{"id":3108542225724956729,"peerURLs":["http://127.0.0.1:23332"],"name":"m3"}"#,
                r#"{"id":5383238579395272124,"peerURLs":["http://127.0.0.1:23312"],"name":"m1"}"#,
                r#"{"id":10866181608472499425,"peerURLs":["http://127.0.0.1:23322"],"name":"m2"}"#,
            ]
        );
        let twice = initial("a=http://a:1,b=http://a:1").members("t");
        assert!(matches!(twice, Err(InitialError::SameId(_))));
    }

    fn member(id: u64, peer_urls: &[&str]) -> Member {
        let peer_urls = peer_urls.iter().map(|url| (*url).to_owned()).collect();
        Member { id: MemberId(id), peer_urls, ..Member::default() }
    }

    #[test]
    fn joining_member_adopts_the_clusters_ids() {
        let local =
            vec![member(1, &["http://one:1", "http://10.0.0.9:1"]), member(2, &["http://[::1]:1"])];
        let existing = [
            member(8, &["http://[0::1]:1"]),
            member(7, &["http://10.0.0.9:1", "http://10.0.0.1:1"]),
        ];
        let assigned = assign_ids(local.clone(), &existing, &names).unwrap();
        let ids: Vec<(u64, &str)> =
            assigned.iter().map(|member| (member.id.0, member.peer_urls[0].as_str())).collect();
        assert_eq!(ids, [(7, "http://one:1"), (8, "http://[::1]:1")]);
        assert_eq!(assign_ids(local.clone(), &existing[..1], &names), Err(InitialError::Count));
        let other = [member(8, &["http://[::1]:1"]), member(7, &["http://10.0.0.3:1"])];
        let error = assign_ids(local, &other, &names).unwrap_err();
        assert_eq!(
            error.to_string(),
            "PeerURLs: no match found for existing member (7, [http://10.0.0.3:1]), last resolver \
             error (resolved urls: \"http://10.0.0.3:1\" != \"http://[::1]:1\")"
        );
    }

    #[test]
    fn bootstrap_requires_the_advertised_urls_to_be_listed() {
        let advertised = Url::parse_list("http://10.0.0.1:1,http://10.0.0.1:2").unwrap();
        let check = |cluster: &str| {
            let resolve = |url: &Url| match url.host() {
                "one:1" => Ok("10.0.0.1:1".to_owned()),
                "nobody:1" => Err("no such host".to_owned()),
                other => Ok(other.to_owned()),
            };
            let checked = initial(cluster).verify_bootstrap("a", &advertised, &resolve);
            checked.map_err(|error| error.to_string())
        };
        assert_eq!(check("a=http://10.0.0.1:2,b=http://x:1,a=http://10.0.0.1:1"), Ok(()));
        assert_eq!(check("a=http://one:1,a=http://10.0.0.1:2"), Ok(()));
        let fault = |cluster: &str| check(cluster).unwrap_err();
        assert_eq!(
            fault("b=http://10.0.0.1:1"),
            "couldn't find local name \"a\" in the initial cluster configuration"
        );
        assert_eq!(
            fault("a=http://10.0.0.1:1,a=http://10.0.0.1:2,b=http://10.0.0.1:1"),
            "initial cluster a=http://10.0.0.1:1,a=http://10.0.0.1:2,b=http://10.0.0.1:1 has \
             duplicate url"
        );
        assert_eq!(
            fault("a=http://10.0.0.1:1,a=http://10.0.0.9:2"),
            "--initial-cluster has a=http://10.0.0.9:2 but missing from \
             --initial-advertise-peer-urls=http://10.0.0.1:1,http://10.0.0.1:2 (resolved urls: \
             \"http://10.0.0.1:2\" != \"http://10.0.0.9:2\")"
        );
        assert_eq!(
            fault("a=http://10.0.0.1:1"),
            "--initial-advertise-peer-urls has http://10.0.0.1:2 but missing from \
             --initial-cluster=a=http://10.0.0.1:1,a=http://10.0.0.1:2"
        );
        assert!(fault("a=http://nobody:1,a=http://10.0.0.1:2").ends_with("(no such host))"));
    }

    #[test]
    fn names_are_resolved_only_where_texts_differ() {
        let urls = |texts: &[&str]| Url::parse_all(texts).unwrap();
        let one = urls(&["http://one:1"]);
        let two = urls(&["http://two:1"]);
        assert_eq!(check_equivalent_urls(&one, &one, &no_names), Ok(()));
        assert_eq!(
            check_equivalent_urls(&one, &two, &no_names).unwrap_err(),
            "failed to resolve \"http://one:1\" (no such host one:1)"
        );
        assert_eq!(check_equivalent_urls(&one, &urls(&["http://10.0.0.1:1"]), &names), Ok(()));
        assert_eq!(
            check_equivalent_urls(&one, &two, &names).unwrap_err(),
            "resolved urls: \"http://10.0.0.1:1\" != \"http://10.0.0.2:1\""
        );
        let both = urls(&["http://one:1", "http://two:1"]);
        assert_eq!(
            check_equivalent_urls(&one, &both, &names).unwrap_err(),
            "len([\"http://one:1\"]) != len([\"http://one:1\" \"http://two:1\"])"
        );
        let local = urls(&["http://localhost:1"]);
        assert!(check_equivalent_urls(&local, &urls(&["http://127.0.0.1:1"]), &names).is_err());
    }
}
