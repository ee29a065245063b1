//! `cert`: issues, renews and revokes certificates in the directory that `init` wrote.

use bytes::Bytes;
use cli::failure::Failure;
use cli::{Arguments, Flag, Spec, flags, write_out};
use env::{RealRng, Rng as _};
use offline::error::{Result, failure};

use super::files::Edit;
use super::folders::{Certificates, Folders, PASSWORD, Role, word};
use super::init::SERVER_NAMES;
use super::member::{Member, check_name, parse_server_names};
use super::{endpoints, files, list, revocation, rotation, shared_settings, upgrade};
use crate::flags::path_of;

const DIR: Flag<Bytes> = Flag::new("dir", "the directory that init wrote").default(".");
const DAYS: Flag<u64> =
    Flag::new("days", "validity of these and later certificates in days; unchanged by default");
const LEARNER: Flag<bool> =
    Flag::new("learner", "the member stays a learner, and is left out of all lists of endpoints");
const WITH_PASSWORD: Flag<bool> = Flag::new(
    "with-password",
    "the user logs in with a generated password, as JSON clients such as Patroni must",
);

/// Declares the subcommands and their flags.
pub fn spec() -> Spec {
    let command = |name, arguments, summary| Spec { name, arguments, summary, ..Spec::default() };
    Spec {
        inherited: flags![DIR],
        is_strict: true,
        commands: vec![
            Spec {
                examples: &["etcdutl cert list --dir=pki -w table"],
                ..command("list", "", "Lists the CAs, members and users, and when they expire")
            },
            Spec {
                examples: &["etcdutl cert member d=10.0.0.4 --dir=pki"],
                flags: flags![LEARNER, SERVER_NAMES],
                ..command(
                    "member",
                    "<name>=<host>[:<port>]",
                    "Writes the folder of a further member",
                )
            },
            Spec {
                examples: &["etcdutl cert renew --dir=pki"],
                flags: flags![DAYS, SERVER_NAMES],
                ..command("renew", "", "Replaces the certificates of all members and users")
            },
            Spec {
                examples: &["etcdutl cert revoke alice --dir=pki"],
                ..command(
                    "revoke",
                    "<name>",
                    "Revokes all certificates of a user or a removed member",
                )
            },
            rotation::spec(),
            Spec {
                examples: &["etcdutl cert upgrade --dir=pki"],
                ..command("upgrade", "", "Adds revocation and JWT key rotation to older folders")
            },
            Spec {
                examples: &["etcdutl cert user alice --dir=pki"],
                flags: flags![WITH_PASSWORD],
                ..command("user", "<name>", "Issues a client certificate for a user")
            },
        ],
        ..command("cert", "", "Issues, renews and revokes certificates, and rotates CAs")
    }
}

/// Runs the subcommand `which`.
pub fn run(arguments: &Arguments, which: &str) -> Result<()> {
    let expected = usize::from(!matches!(which, "list" | "renew" | "upgrade"));
    let count = arguments.positional.len();
    if count != expected {
        let message = format!("cert {which} accepts {expected} arg(s), received {count}");
        return Err(Failure::arguments(message));
    }

    let dir = path_of(&arguments.get(DIR));
    // Held until the command returns, so that no other command changes the directory meanwhile.
    let _lock = files::lock(&dir)?;
    if which == "list" {
        return crate::report::print(arguments, || list::report(dir));
    }

    let folders = &mut Folders::open(dir)?;
    let text = match which {
        "member" => add_member(folders, arguments),
        "user" => add_user(folders, &arguments.argument(0), arguments.get(WITH_PASSWORD)),
        "revoke" => revocation::run(folders, &arguments.argument(0)),
        "upgrade" => upgrade::run(folders),
        "rotate" => rotation::run(folders, arguments),
        "renew" => renew(folders, arguments),
        other => unreachable!("{other:?} is declared and not dispatched"),
    };
    write_out(text?.as_bytes())
}

fn add_member(folders: &mut Folders, arguments: &Arguments) -> Result<String> {
    let member = Member::parse(&arguments.argument(0), &folders.inventory.members)?;
    let names = parse_server_names(&arguments.get(SERVER_NAMES))?;
    let dir = folders.dir.join(&member.name);
    let former_voters = folders.endpoints();
    let former_members = folders.inventory.endpoints();
    let is_learner = arguments.get(LEARNER);
    let role = if is_learner { Role::Learner { voters: &former_voters } } else { Role::Voter };

    let mut notes = String::new();
    files::fill_new(&dir, || {
        let shared =
            shared_settings::carry_over(&folders.dir, &folders.inventory.members, &member)?;
        notes = shared.notes;
        folders.inventory.members.push(member.clone());
        folders.inventory.own_server_names.insert(member.name.clone(), names);
        folders.create_member(&member, role, &shared.text)?;
        folders.save()
    })?;

    if !is_learner {
        let current = folders.endpoints();
        let [url, _] = member.urls();
        let edits = endpoints::update(folders, &|urls| {
            let list = urls.join(",");
            if urls.contains(&url.as_str()) {
                return Some(list);
            }
            // A list that the operator has edited stays.
            (list == former_voters || list == former_members).then(|| current.clone())
        })?;
        notes += &edits.describe(Edit::Done, &format!("Added {url} to the endpoints in:"))?;
        let heading = format!("These files have a list of their own. If it needs {url}, add it:");
        notes += &edits.describe(Edit::Refused, &heading)?;
    }
    Ok(format!(
        "{notes}Copy {} to any path on {}, and start the member there. It joins by itself:\n\n{}",
        word(&dir)?,
        member.host,
        folders.start_command(&member)?
    ))
}

fn add_user(folders: &mut Folders, name: &str, has_password: bool) -> Result<String> {
    check_name(name).map_err(Failure::arguments)?;
    if has_password && name.contains(':') {
        return Err(Failure::arguments("the name of a user with a password cannot have a colon"));
    }
    if folders.inventory.users.iter().any(|user| user == name) {
        return Err(failure(format!("{name} already has a certificate; cert renew replaces it")));
    }
    if folders.inventory.users_awaiting_rotation().contains(&name) {
        return Err(failure(format!(
            "an old certificate of {name} would get the new user's rights; rotate the CAs first"
        )));
    }

    let dir = folders.user_dir(name);
    folders.inventory.users.push(name.to_owned());
    files::fill_new(&dir, || {
        if has_password {
            folders.inventory.password_users.insert(name.to_owned());
            let password = format!("{:016x}{:016x}\n", RealRng.next_u64(), RealRng.next_u64());
            files::write(&dir, &[(PASSWORD.to_owned(), password)])?;
        }
        folders.update_user(name, Certificates::Issue)?;
        folders.create_env(&dir, name, "tls")?;
        folders.save()
    })?;

    let mut login = String::new();
    let mut add = format!("--no-password {name}");
    if has_password {
        let file = word(&dir.join(PASSWORD))?;
        login =
            format!("Clients present the certificate, and log in with the password in {file}.\n");
        add = format!("--interactive=false {name} <{file}");
    }
    Ok(format!(
        "Give {} to the user. Its {name}.env sets up etcdctl.\n{login}\
         As root, add the user and grant permissions, for example on the prefix /{name}/:\n\n  \
         etcdctl user add {add}\n  \
         etcdctl role add {name}\n  \
         etcdctl role grant-permission {name} --prefix readwrite /{name}/\n  \
         etcdctl user grant-role {name} {name}\n",
        word(&dir)?
    ))
}

fn renew(folders: &mut Folders, arguments: &Arguments) -> Result<String> {
    if arguments.changed(DAYS) {
        folders.inventory.days = arguments.get(DAYS);
    }
    if arguments.changed(SERVER_NAMES) {
        folders.inventory.server_names = parse_server_names(&arguments.get(SERVER_NAMES))?;
    }

    folders.update_members(Certificates::Issue)?;
    folders.update_users(Certificates::Issue)?;
    folders.save()?;
    Ok(format!(
        "Renewed all certificates for {} days. Copy the tls folder of each member and user over\n\
         the one in use, in any order. Members need no restart. Then check the cluster:\n\n  \
         etcdctl doctor\n",
        folders.inventory.days
    ))
}
