//! `cert rotate`: replaces CAs in steps. The files of two consecutive steps accept each other.
//!
//! Users get the new CA together with a certificate from it, before any member presents one. So a
//! client's certificate shows `etcdctl doctor` whether the client has the new files.

use cli::failure::Failure;
use cli::{Arguments, Flag, Spec, flags};
use offline::error::{Result, failure};

use super::authority::Authority;
use super::folders::{Folders, word};
use super::inventory::{Inventory, Step};

const SIDES: &[&str] = &["both", "client", "peer"];
const CA: Flag<String> =
    Flag::new("ca", "the CA that the step trust replaces: both, client or peer")
        .default("both")
        .choices(SIDES);

/// Declares the subcommand and its flag.
pub fn spec() -> Spec {
    Spec {
        name: "rotate",
        arguments: "<step>",
        summary: "Runs one step of a CA rotation",
        details: "\
The steps, in order. Each prints what to copy, how to check it, and the next step.
  trust    creates the new CAs, and adds them to the members' CA files
  users    gives users the new client CA and a certificate from it
  members  gives members certificates from the new CAs
  retire   removes the old CAs from all CA files",
        flags: flags![CA],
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
    let (given, sides, ca_dir) = (arguments.argument(0), arguments.get(CA), folders.ca_dir());
    if !SIDES.contains(&&*sides) {
        return Err(Failure::arguments(format!("--ca is {sides:?}, not both, client or peer")));
    }
    let inventory = &mut folders.inventory;
    let (last, next) = (inventory.step, next_step(inventory));
    let has_rotated = inventory.client.newest.generation.max(inventory.peer.newest.generation) > 1;
    let mut allowed = [next].into_iter().chain(has_rotated.then_some(last));
    let Some(step) = allowed.find(|step| name(*step) == given) else {
        return Err(failure(format!("the next step is {}, not {given:?}", name(next))));
    };
    for side in [&mut inventory.client, &mut inventory.peer] {
        let old = side.newest.clone();
        let is_chosen = sides == "both" || sides == old.side;
        if last != Step::Retire && arguments.changed(CA) && is_chosen != side.retiring.is_some() {
            return Err(failure("the rotation in progress has another --ca; finish it first"));
        }
        if step == Step::Retire {
            side.retiring = None;
        } else if last == Step::Retire && is_chosen {
            side.newest = Authority::create(&ca_dir, &old.side, old.generation + 1)?;
            side.retiring = Some(old);
        }
    }
    inventory.step = step;
    if step != Step::Users {
        folders.update_members(step == Step::Members)?;
    }
    if matches!(step, Step::Users | Step::Retire) {
        folders.update_users(step == Step::Users)?;
    }
    // Saved last, so that the next step is refused after a failure.
    folders.save()?;
    instructions(folders)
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
    let mut text = format!(
        "{done}\nCopy the tls folder of each {holders} over the one in use{restart}. Then check:\n\n  \
         etcdctl doctor --after-rotation-step={}\n",
        name(step)
    );
    if step != Step::Retire {
        let (next, dir) = (name(next_step(&folders.inventory)), word(&folders.dir)?);
        text +=
            &format!("\nWhen it is safe to go on:\n\n  etcdutl cert rotate {next} --dir={dir}\n");
    }
    Ok(text)
}
