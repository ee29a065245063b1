//! `cert upgrade`: makes the members of an earlier release's directory read the revocation list and
//! the JWT keys from `tls/`.

use offline::error::{Result, failure};

use super::config_file::{self, CRL_FILE, JWT_OPTIONS, OLD_JWT_OPTION};
use super::files::{self, Edit};
use super::folders::{Certificates, Folders, word};
use super::token_keys::JWT_KEY;

/// Runs the command, and returns the instructions.
pub fn run(folders: &mut Folders) -> Result<String> {
    if folders.inventory.is_upgraded {
        return Ok("The folders are up to date.\n".to_owned());
    }
    let text = apply(folders)?;
    folders.save()?;
    let number = folders.inventory.register.number;
    Ok(format!("{text}Then check:\n\n  etcdctl doctor --revocation-list={number}\n"))
}

/// Changes the members' folders, and returns how to deploy them. The caller saves the inventory.
pub fn apply(folders: &mut Folders) -> Result<String> {
    let ca_dir = folders.ca_dir();
    let dirs =
        Vec::from_iter(folders.inventory.members.iter().map(|it| folders.dir.join(&it.name)));

    // A key that the operator has replaced must not come back into use.
    let original = ca_dir.join(JWT_KEY);
    for own in dirs.iter().map(|dir| dir.join(JWT_KEY)).filter(|own| own.exists()) {
        if files::read(&own)? != files::read(&original)? {
            let own = own.display();
            let original = original.display();
            return Err(failure(format!(
                "{own} differs from {original}; put the key in use in both"
            )));
        }
    }

    // From the second list on, each printed check makes sure that all members read the list.
    folders.inventory.register.sign_next_list(&folders.inventory.client.newest, &ca_dir)?;
    folders.update_members(Certificates::Keep)?;

    let mut refusals = String::new();
    for path in dirs.iter().map(|dir| dir.join(config_file::NAME)) {
        if files::edit(&path, config_file::upgrade)? == Edit::Refused {
            let path = word(&path)?;
            refusals += &format!("The exception is {path}: make these changes there by hand.\n");
        }
    }

    folders.inventory.is_upgraded = true;
    Ok(format!(
        "An earlier release wrote these folders, so the members need one restart. Each etcd.yaml now has\n\
         - `crl-file: {CRL_FILE}` in both transport-security sections, and\n\
         - `{JWT_OPTIONS}` in place of `{OLD_JWT_OPTION}`.\n\
         {refusals}\
         Copy the tls folder and the etcd.yaml of each member over those in use, or make the same\n\
         changes there. Restart one member at a time, with this release.\n"
    ))
}
