//! `cert`: issues and renews certificates in the directory that `init` wrote.

use bytes::Bytes;
use cli::failure::Failure;
use cli::{Arguments, Flag, Spec, flags, write_out};
use offline::error::{Result, failure};

use super::folders::{CA_DIR, Folders, word};
use super::inventory::Inventory;
use super::member::{Member, check_name};
use super::{files, rotation};
use crate::flags::path_of;

const DIR: Flag<Bytes> = Flag::new("dir", "the directory that init wrote").default(".");
const DAYS: Flag<u64> =
    Flag::new("days", "validity of these and later certificates in days; unchanged by default");

/// Declares the subcommands and their flags.
pub fn spec() -> Spec {
    let command = |name, arguments, summary| Spec { name, arguments, summary, ..Spec::default() };
    Spec {
        inherited: flags![DIR],
        commands: vec![
            command("member", "<name>=<host>[:<port>]", "Writes the folder of a further member"),
            Spec {
                flags: flags![DAYS],
                ..command("renew", "", "Replaces the certificates of all members and users")
            },
            rotation::spec(),
            command("user", "<name>", "Issues a client certificate for a user"),
        ],
        ..command("cert", "", "Issues and renews certificates, and rotates CAs")
    }
}

/// Runs the subcommand `which`.
pub fn run(arguments: &Arguments, which: &str) -> Result<()> {
    let (expected, count) = (usize::from(which != "renew"), arguments.positional.len());
    if count != expected {
        let message = format!("cert {which} accepts {expected} arg(s), received {count}");
        return Err(Failure::arguments(message));
    }
    let dir = path_of(&arguments.get(DIR));
    let _lock = files::lock(&dir)?;
    let folders = &mut Folders { inventory: Inventory::load(&dir.join(CA_DIR))?, dir };
    let text = match which {
        "member" => add_member(folders, &arguments.argument(0)),
        "user" => add_user(folders, &arguments.argument(0)),
        "rotate" => rotation::run(folders, arguments),
        _ => renew(folders, arguments),
    };
    write_out(text?.as_bytes())
}

fn add_member(folders: &mut Folders, text: &str) -> Result<String> {
    let member = Member::parse(text, &folders.inventory.members)?;
    let dir = folders.dir.join(&member.name);
    folders.inventory.members.push(member.clone());
    files::fill_new(&dir, || folders.create_member(&member, "").and_then(|()| folders.save()))?;
    Ok(format!(
        "Copy {} to any path on {}, and start the member there. It joins by itself:\n\n{}",
        word(&dir)?,
        member.host,
        folders.start_command(&member)?
    ))
}

fn add_user(folders: &mut Folders, name: &str) -> Result<String> {
    check_name(name).map_err(Failure::arguments)?;
    if folders.inventory.users.iter().any(|user| user == name) {
        return Err(failure(format!("{name} already has a certificate; cert renew replaces it")));
    }
    let dir = folders.user_dir(name);
    folders.inventory.users.push(name.to_owned());
    files::fill_new(&dir, || {
        folders.update_user(name, true)?;
        folders.create_env(&dir, name, "tls")?;
        folders.save()
    })?;
    Ok(format!(
        "Give {} to the user. Its {name}.env sets up etcdctl.\n\
         As root, add the user and grant permissions, for example on the prefix /{name}/:\n\n  \
         etcdctl user add --no-password {name}\n  \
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
    folders.update_members(true)?;
    folders.update_users(true)?;
    folders.save()?;
    Ok(format!(
        "Renewed all certificates for {} days. Copy the tls folder of each member and user over\n\
         the one in use, in any order. Members need no restart. Then check the cluster:\n\n  \
         etcdctl doctor\n",
        folders.inventory.days
    ))
}
