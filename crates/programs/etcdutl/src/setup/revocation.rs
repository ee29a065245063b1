//! `cert revoke`: lists every certificate of a user or member as revoked, and issues it no more.
//!
//! The holder's folder stays, because a member's may contain its data.

use cli::failure::Failure;
use offline::error::{Result, failure};

use super::files::Edit;
use super::folders::{Certificates, Folders, word};
use super::inventory::{Inventory, Step};
use super::register::{MEMBERS, USERS};
use super::{endpoints, rotation, upgrade};

/// Runs the command, and returns the instructions.
pub fn run(folders: &mut Folders, given: &str) -> Result<String> {
    let (kind, name) = find_holder(&folders.inventory, given)?;
    if kind == MEMBERS && folders.inventory.members.iter().all(|member| member.name == name) {
        return Err(failure(format!("{name} is the only member")));
    }

    // The members of an earlier release's directory read no revocation list until it is upgraded.
    let deploy = if folders.inventory.is_upgraded {
        "Copy the tls folder of each member over the one in use. Members need no restart.\n"
            .to_owned()
    } else {
        upgrade::apply(folders)?
    };

    let holder = format!("{kind}{name}");
    let ca_dir = folders.ca_dir();
    let Inventory { register, client, .. } = &mut folders.inventory;
    let serials = register.issued.get(&holder).cloned().unwrap_or_default();
    let count = serials.len();
    register.revoke(serials, &client.newest, &ca_dir)?;
    if register.unrecorded.holders.contains(&holder) {
        register.unrecorded.revoked.insert(holder);
    }

    let removal = match kind {
        MEMBERS => remove_member(folders, name)?,
        _ => remove_user(folders, name)?,
    };

    // Saved first, so that no two lists in the folders can have the same number.
    folders.save()?;
    folders.update_members(Certificates::Keep)?;
    Ok(format!(
        "Revoked {count} certificate(s) of {name}.\n{removal}\n{deploy}Then check:\n\n  \
         etcdctl doctor --revocation-list={}\n{}",
        folders.inventory.register.number,
        rotation::outstanding(folders)?
    ))
}

/// Resolves `NAME`, `members/NAME` or `users/NAME` to the kind of holder and its name.
fn find_holder<'a>(inventory: &Inventory, given: &'a str) -> Result<(&'static str, &'a str)> {
    let candidates = [MEMBERS, USERS].map(|kind| (kind, given.strip_prefix(kind).unwrap_or(given)));
    let mut known = candidates.to_vec();
    known.retain(|(kind, name)| inventory.register.issued.contains_key(&format!("{kind}{name}")));
    match known[..] {
        [holder] => Ok(holder),
        [] => Err(failure(format!(
            "no user or member {given:?} is on record; if its entry was deleted from cluster.json, \
             put it back first"
        ))),
        _ => Err(Failure::arguments(format!(
            "{given} is both a member and a user; revoke {MEMBERS}{given} or {USERS}{given}"
        ))),
    }
}

fn remove_user(folders: &mut Folders, name: &str) -> Result<String> {
    let dir = word(&folders.user_dir(name))?;
    // A cluster always needs its administrator.
    if name == "root" {
        folders.update_user(name, Certificates::Issue)?;
        return Ok(format!("{dir} has a new certificate. Give it to the administrators first.\n"));
    }
    folders.inventory.users.retain(|user| user != name);
    folders.inventory.password_users.remove(name);
    Ok(format!(
        "You can delete {dir}. As root, delete the user, if you have not yet:\n\n  \
         etcdctl user delete {name}\n"
    ))
}

fn remove_member(folders: &mut Folders, name: &str) -> Result<String> {
    let mut refusals = String::new();
    let inventory = &mut folders.inventory;
    if let Some(position) = inventory.members.iter().position(|member| member.name == name) {
        let member = inventory.members.remove(position);
        inventory.own_server_names.remove(name);
        inventory.token_keys.expose(inventory.step >= Step::Members);

        let [url, _] = member.urls();
        let current = folders.endpoints();
        let edits =
            endpoints::update(folders, &|urls| Some(replace_endpoint(urls, &url, &current)))?;
        let heading =
            format!("\nThese files are unchanged because of their form. Remove {url} by hand:");
        refusals = edits.describe(Edit::Refused, &heading)?;
    }

    Ok(format!(
        "If {name} is still a member, run etcdctl member remove first. You can then delete {}.\n\
         Take {name} out of the clients' endpoints. The .env files no longer list it:\n\n  . {}\n\
         {refusals}",
        word(&folders.dir.join(name))?,
        word(&folders.dir.join("root.env"))?
    ))
}

/// Replaces `revoked` with the `current` endpoints that the list lacks. Other URLs, such as a load
/// balancer's, stay. So does a list that does not have `revoked`.
fn replace_endpoint(list: &[&str], revoked: &str, current: &str) -> String {
    let mut urls = list.to_vec();
    // `etcdctl` also accepts an endpoint without its scheme.
    let is_same = |listed: &str, url: &str| listed == url || url == format!("https://{listed}");
    urls.retain(|listed| !is_same(listed, revoked));
    if urls.len() < list.len() {
        for url in current.split(',') {
            if !urls.iter().any(|listed| is_same(listed, url)) {
                urls.push(url);
            }
        }
    }
    urls.join(",")
}
