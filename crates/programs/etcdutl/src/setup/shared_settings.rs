//! The settings that a further member takes over from the other members' configuration files.
//!
//! A setting gets the value of a majority of the members that have it. Every setting that is left
//! out, and that the new member has no value of its own for, is reported.

use std::path::{Component, Path};

use offline::error::Result;

use super::config_file::{self, Setting};
use super::files;
use super::member::Member;

/// The keys that are written for each member, or that only initial members need.
const GENERATED: [&str; 9] = [
    "name",
    "listen-client-urls",
    "advertise-client-urls",
    "listen-peer-urls",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
    "join",
];
/// The keys that describe one member, each with the value that a new member has.
const INDIVIDUAL: [(&str, &str); 11] = [
    ("work-dir", "."),
    ("data-dir", "data"),
    ("wal-dir", ""),
    ("join-cacert", "tls/client-ca.crt"),
    ("join-cert", "tls/join.crt"),
    ("join-key", "tls/join.key"),
    ("join-as-learner", "false"),
    ("force-new-cluster", "false"),
    ("allow-empty-start", "false"),
    ("leader-priority", "1"),
    ("distributed-tracing-instance-id", ""),
];
/// The individual keys that are shared after all if several members have the same absolute path.
/// Such members must be on separate machines, whose layout a further machine probably has too.
const DIRECTORIES: [&str; 2] = ["data-dir", "wal-dir"];

#[derive(Default)]
pub struct SharedSettings {
    /// The lines for the new member's configuration file.
    pub text: String,
    /// Sentences for the operator, one on each line.
    pub notes: String,
}

/// Collects the settings of `others`, whose folders are in `dir`. Copies the files that the settings
/// name into the folder of `new`.
pub fn carry_over(dir: &Path, others: &[Member], new: &Member) -> Result<SharedSettings> {
    let mut shared = SharedSettings::default();
    let all = read_all(dir, others, new, &mut shared.notes);
    let defaults = config_file::defaults(std::slice::from_ref(new));
    if all.is_empty() {
        return Ok(SharedSettings { text: defaults, ..shared });
    }

    let defaults = config_file::settings(&defaults).unwrap_or_default();
    let shares_host = others.iter().any(|other| other.host == new.host);
    let mut seen = GENERATED.to_vec();
    for (_, Setting { key, .. }) in &all {
        if seen.contains(&key.as_str()) {
            continue;
        }
        seen.push(key);

        let given = Vec::from_iter(all.iter().filter(|(_, setting)| setting.key == *key));
        let count = |value: &str| given.iter().filter(|(_, it)| it.value() == value).count();
        let majority = given.iter().find(|(_, it)| 2 * count(&it.value()) > given.len());

        let is_common_path = |value: &str| value.starts_with('/') && count(value) > 1;
        let is_shared_directory = DIRECTORIES.contains(&key.as_str())
            && !shares_host
            && majority.is_some_and(|(_, setting)| is_common_path(&setting.value()));
        let individual = if is_shared_directory {
            None
        } else {
            INDIVIDUAL.iter().find(|(name, _)| name == key)
        };

        let reason = match (individual, majority) {
            (Some((_, own)), _) if count(own) == given.len() => continue,
            (Some(_), _) => "it describes one member",
            _ if shares_host && key.starts_with("listen-") => "its port is in use on this host",
            (None, None) => {
                if let Some(default) = defaults.iter().find(|default| default.key == *key) {
                    shared.text += &format!("{key}:{}", default.text);
                }
                "the members have different values"
            }
            (None, Some((member, setting))) => {
                shared.text += &format!("{key}:{}", setting.text);
                if count(&setting.value()) < others.len() {
                    shared.notes +=
                        &format!("{key:?} is taken from {}; not all members agree.\n", member.name);
                }
                if key.ends_with("-file") {
                    let [from, to] = [&member.name, &new.name].map(|name| dir.join(name));
                    shared.notes += &copy_file(Path::new(&setting.value()), &from, &to)?;
                }
                continue;
            }
        };
        shared.notes += &format!("{key:?} is not carried over, because {reason}.\n");
    }
    Ok(shared)
}

/// The settings of all `others`, with their own addresses replaced by that of `new`.
fn read_all<'a>(
    dir: &Path,
    others: &'a [Member],
    new: &Member,
    notes: &mut String,
) -> Vec<(&'a Member, Setting)> {
    let mut all = Vec::new();
    for member in others {
        let path = dir.join(&member.name).join(config_file::NAME);
        let file = files::read_text(&path).map(|file| config_file::upgrade(&file).unwrap_or(file));
        let Some(settings) = file.ok().and_then(|file| config_file::settings(&file)) else {
            *notes += &format!(
                "The settings of {} are not carried over, because {} cannot be read as `key: value` lines.\n",
                member.name,
                path.display()
            );
            continue;
        };

        // Listeners on each member's own address then compare as equal.
        for mut setting in settings {
            if setting.key.starts_with("listen-") {
                setting.text = setting.text.replace(&member.listen_infix(), &new.listen_infix());
            }
            all.push((member, setting));
        }
    }
    all
}

/// Copies `file` if it is inside the folder `from`. Otherwise returns a note.
fn copy_file(file: &Path, from: &Path, to: &Path) -> Result<String> {
    let (Some(parent), Some(name)) = (file.parent(), file.file_name()) else {
        return Ok(String::new());
    };
    let is_inside =
        file.components().all(|it| matches!(it, Component::Normal(_) | Component::CurDir));
    if !is_inside || !from.join(file).is_file() {
        return Ok(format!("The member also needs the file {file:?}.\n"));
    }
    let content = (name.to_string_lossy().into_owned(), files::read(&from.join(file))?);
    files::write(&to.join(parent), &[content]).map(|()| String::new())
}
