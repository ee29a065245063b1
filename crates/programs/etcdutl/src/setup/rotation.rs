//! `cert rotate`: replaces the CAs and the JWT key in steps. The files of two consecutive steps
//! accept each other.
//!
//! Users get the new CA together with a certificate from it, before any member presents one. So a
//! client's certificate shows `etcdctl doctor` whether the client has the new files.

use std::collections::BTreeSet;
use std::path::Path;

use cli::failure::Failure;
use cli::{Arguments, Flag, Spec, flags};
use offline::error::{Result, failure};

use super::authority::Authority;
use super::folders::{Certificates, Folders, word};
use super::inventory::{Inventory, Step};
use super::register::{MEMBERS, USERS};

const SIDES: &[&str] = &["both", "client", "peer"];
const CA: Flag<String> =
    Flag::new("ca", "the CA that the step trust replaces: both, client or peer")
        .default("both")
        .choices(SIDES);
const KEEP_JWT_KEY: Flag<bool> = Flag::new(
    "keep-jwt-key",
    "with the step trust: do not replace the JWT key, which Go members cannot reload",
);

/// Declares the subcommand and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "rotate",
        arguments: "<step>",
        summary: "Runs one step of a CA rotation",
        details: "\
The steps, in order. Each prints what to copy, how to check it, and the next step.
  trust    creates the new CAs and JWT key, and makes members accept them too
  users    gives users the new client CA and a certificate from it
  members  gives members certificates from the new CAs, and the new JWT key to sign with
  retire   removes the old CAs and the old JWT key from all folders",
        examples: &["etcdutl cert rotate trust --dir=pki"],
        flags: flags![CA, KEEP_JWT_KEY],
        ..Spec::default()
    }
}

const fn name(step: Step) -> &'static str {
    match step {
        Step::Trust => "trust",
        Step::Users => "users",
        Step::Members => "members",
        Step::Retire => "retire",
    }
}

const fn next_step(inventory: &Inventory) -> Step {
    match inventory.step {
        Step::Trust if inventory.client.retiring.is_some() => Step::Users,
        Step::Trust | Step::Users => Step::Members,
        Step::Members => Step::Retire,
        Step::Retire => Step::Trust,
    }
}

/// Runs the next step or repeats the last one, and returns the instructions.
pub fn run(folders: &mut Folders, arguments: &Arguments) -> Result<String> {
    let given = arguments.argument(0);
    let sides = arguments.get(CA);
    let ca_dir = folders.ca_dir();
    if !SIDES.contains(&&*sides) {
        return Err(Failure::arguments(format!("--ca is {sides:?}, not both, client or peer")));
    }

    // The step that ran last may be repeated. Before the first rotation, no step has run.
    let inventory = &mut folders.inventory;
    let last = inventory.step;
    let next = next_step(inventory);
    let has_rotated = inventory.client.newest.generation.max(inventory.peer.newest.generation) > 1;
    let step = if given == name(next) {
        next
    } else if has_rotated && given == name(last) {
        last
    } else {
        return Err(failure(format!("the next step is {}, not {given:?}", name(next))));
    };

    let begins = (last, step) == (Step::Retire, Step::Trust);
    for side in [&mut inventory.client, &mut inventory.peer] {
        let old = side.newest.clone();
        let is_chosen = sides == "both" || sides == old.side;
        if last != Step::Retire && arguments.changed(CA) && is_chosen != side.retiring.is_some() {
            return Err(failure("the rotation in progress has another --ca; finish it first"));
        }
        if begins && is_chosen {
            side.newest = Authority::create(&ca_dir, &old.side, old.generation + 1)?;
            side.retiring = Some(old);
        }
    }

    match (step, arguments.get(KEEP_JWT_KEY)) {
        (Step::Trust, true) => inventory.token_keys.cancel_rotation(),
        (_, true) => return Err(Failure::arguments("only the step trust takes --keep-jwt-key")),
        (Step::Retire, _) => retire(inventory, &ca_dir)?,
        (Step::Trust, _) if inventory.is_upgraded => {
            inventory.token_keys.begin_rotation(&ca_dir)?
        }
        _ => {}
    }

    inventory.step = step;
    let issued_at = |due: Step| if step == due { Certificates::Issue } else { Certificates::Keep };
    if step != Step::Users {
        folders.update_members(issued_at(Step::Members))?;
    }
    if matches!(step, Step::Users | Step::Retire) {
        folders.update_users(issued_at(Step::Users))?;
    }

    // Saved last, so that the next step is refused after a failure.
    folders.save()?;
    instructions(folders)
}

/// Drops the old CAs and the old JWT key. Revoking an old CA closes the connections that still use it.
fn retire(inventory: &mut Inventory, ca_dir: &Path) -> Result<()> {
    // The members' own connections date from the old peer CA, and closing them can fail requests.
    let closes_peers = inventory.awaiting_rotation().any(|holder| holder.starts_with(MEMBERS));
    let client = inventory.client.retiring.take();
    let peer = inventory.peer.retiring.take();
    inventory.token_keys.retiring = None;
    if !inventory.is_upgraded {
        return Ok(());
    }

    let mut serials = BTreeSet::new();
    for ca in client.into_iter().chain(peer.filter(|_| closes_peers)) {
        serials.extend(tls::serial_number(ca.certificate(ca_dir)?.as_bytes()));
    }
    inventory.register.revoke(serials, &inventory.client.newest, ca_dir)
}

/// The steps that a revocation still needs; empty if there are none.
pub fn outstanding(folders: &Folders) -> Result<String> {
    let inventory = &folders.inventory;
    let unrecorded = Vec::from_iter(inventory.awaiting_rotation()).join(", ");
    let (reason, ca_flag) = if !unrecorded.is_empty() {
        let reason = format!(
            "An earlier release recorded no serial numbers, so older certificates of {unrecorded}\n\
             may still work. The last step of a CA rotation refuses them and closes their connections."
        );
        (reason, "")
    } else if inventory.token_keys.is_exposed() {
        let reason = "A revoked member has the JWT key, which signs tokens for any user. A rotation replaces it.";
        (reason.to_owned(), " --ca=peer")
    } else {
        return Ok(String::new());
    };

    let next = next_step(inventory);
    let dir = word(&folders.dir)?;
    let mut text =
        format!("\n{reason}\nAfter each of these steps, copy and check as it prints:\n\n");
    for step in [Step::Trust, Step::Users, Step::Members, Step::Retire] {
        // A rotation of only the peer CA has no step for the users.
        let is_needed = step != Step::Users || ca_flag.is_empty();
        if step == next || (step > next && is_needed) {
            let flag = if step == Step::Trust { ca_flag } else { "" };
            text += &format!("  etcdutl cert rotate {}{flag} --dir={dir}\n", name(step));
        }
    }
    Ok(text)
}

/// The command that checks the last step.
fn check_command(inventory: &Inventory) -> String {
    let mut command = format!("etcdctl doctor --after-rotation-step={}", name(inventory.step));
    if inventory.register.number > 1 {
        command += &format!(" --revocation-list={}", inventory.register.number);
    }
    let revoked = inventory.users_awaiting_rotation();
    if !revoked.is_empty() {
        command += &format!(" --revoked-users={}", revoked.join(","));
    }
    command
}

/// What to do if a revoked holder of root's name keeps a connection open, and so fails the check.
fn revoked_root_hint(inventory: &Inventory) -> &'static str {
    let is_root = |it: &str| it.starts_with(MEMBERS) || it.strip_prefix(USERS) == Some("root");
    if inventory.step == Step::Trust || !inventory.awaiting_rotation().any(is_root) {
        return "";
    }
    "\nA revoked certificate may still be connected as root. If the check lists root only at addresses\n\
     that should lose access, add --revoked-users=root to it.\n"
}

fn instructions(folders: &Folders) -> Result<String> {
    let step = folders.inventory.step;
    let (done, holders) = match step {
        Step::Trust => ("The members' CA files now have the old and the new CAs.", "member"),
        Step::Users => ("The users now have both CAs, and certificates from the new one.", "user"),
        Step::Members => ("The members now have certificates from the new CAs.", "member"),
        Step::Retire => ("The CA files no longer have the old CAs.", "member and user"),
    };
    let restart = if step == Step::Users { ", and restart the clients" } else { "" };
    let tokens = match (step, folders.inventory.token_keys.retiring) {
        (Step::Trust, Some(_)) => "The members also accept a new JWT key.\n",
        (Step::Members, Some(_)) => "They sign tokens with the new JWT key.\n",
        (Step::Trust, None) if !folders.inventory.is_upgraded => {
            "The JWT key stays. To replace it too, run etcdutl cert upgrade and repeat this step.\n"
        }
        _ => "",
    };

    let mut text = format!(
        "{done}\n{tokens}Copy the tls folder of each {holders} over the one in use{restart}. Then check:\n\n  \
         {}\n",
        check_command(&folders.inventory)
    );
    if step == Step::Retire {
        text += &outstanding(folders)?;
    } else {
        text += revoked_root_hint(&folders.inventory);
        let next = name(next_step(&folders.inventory));
        let dir = word(&folders.dir)?;
        text +=
            &format!("\nWhen it is safe to go on:\n\n  etcdutl cert rotate {next} --dir={dir}\n");
    }
    Ok(text)
}
