//! `init`: writes the files of a new secure cluster, and prints the commands that start it.

use bytes::Bytes;
use cli::failure::Failure;
use cli::{Arguments, Flag, Spec, flags, write_out};
use offline::error::Result;

use super::authority::Authority;
use super::folders::{CA_DIR, Certificates, Folders, Role, word};
use super::inventory::{Inventory, Side, Step};
use super::member::{Member, parse_server_names};
use super::{config_file, files};
use crate::flags::path_flag;

const MEMBERS: Flag<Vec<String>> =
    Flag::new("members", "NAME=HOST[:PORT] of each member; the peer port is PORT+1 (required)");
const DAYS: Flag<u64> = Flag::new("days", "validity of the certificates in days").default("365");
const OUT: Flag<Bytes> = Flag::new("out", "a new or empty directory to write to (required)");
pub const SERVER_NAMES: Flag<Vec<String>> = Flag::new(
    "server-names",
    "further host names and IP addresses in the server certificates, such as a load balancer's",
);

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "init",
        summary: "Writes the certificates and configuration files of a new secure cluster",
        examples: &["etcdutl init --members=a=10.0.0.1,b=10.0.0.2,c=10.0.0.3 --out=pki"],
        flags: flags![DAYS, MEMBERS, OUT, SERVER_NAMES],
        ..Spec::default()
    }
}

/// Runs the command.
pub fn run(arguments: &Arguments) -> Result<()> {
    let mut members = Vec::new();
    for text in arguments.get(MEMBERS) {
        members.push(Member::parse(&text, &members)?);
    }
    let dir = match path_flag(arguments, OUT) {
        Some(dir) if !members.is_empty() && arguments.positional.is_empty() => dir,
        _ => {
            let message =
                "init needs --members=NAME=HOST,... and --out=DIR, and accepts no arguments";
            return Err(Failure::arguments(message));
        }
    };
    let server_names = parse_server_names(&arguments.get(SERVER_NAMES))?;

    let mut text = String::new();
    files::fill_new(&dir, || {
        let side = |name| {
            let created = Authority::create(&dir.join(CA_DIR), name, 1);
            created.map(|newest| Side { newest, retiring: None })
        };
        let client = side("client")?;
        let peer = side("peer")?;

        let users = vec!["root".to_owned()];
        let days = arguments.get(DAYS);
        let inventory = Inventory {
            members,
            users,
            days,
            client,
            peer,
            step: Step::Retire,
            password_users: Default::default(),
            server_names,
            own_server_names: Default::default(),
            is_upgraded: true,
            token_keys: Default::default(),
            register: Default::default(),
        };

        let mut folders = Folders { dir: dir.clone(), inventory };
        text = instructions(&folders)?;
        create(&mut folders)
    })?;

    write_out(text.as_bytes())
}

fn create(folders: &mut Folders) -> Result<()> {
    let ca_dir = folders.ca_dir();
    folders.inventory.token_keys.create(&ca_dir)?;
    folders.inventory.register.sign_next_list(&folders.inventory.client.newest, &ca_dir)?;

    let Inventory { members, peer, .. } = &folders.inventory;
    let peers = members.iter().map(|member| format!("{}={}", member.name, member.urls()[1]));
    let bootstrap = format!(
        "initial-cluster: {}\ninitial-cluster-token: cluster-{}\n",
        Vec::from_iter(peers).join(","),
        peer.newest.id
    );

    for member in members {
        folders.create_member(
            member,
            Role::Initial { bootstrap: &bootstrap },
            &config_file::defaults(members),
        )?;
    }

    folders.update_users(Certificates::Issue)?;
    folders.create_env(&folders.dir, "root", "users/root/tls")?;
    folders.save()
}

fn instructions(folders: &Folders) -> Result<String> {
    let members = &folders.inventory.members;
    let starts: Result<String> = members.iter().map(|it| folders.start_command(it)).collect();
    let place = match members.iter().all(Member::is_loopback) {
        true => "Start each member in a terminal of its own",
        false => "Copy each member's folder to any path on its host, and start the member there",
    };
    Ok(format!(
        "Wrote a folder for each member. The certificates are valid for {} days.\n\
         {} has the CA keys: keep it safe, and off the members' hosts.\n\n\
         {place}:\n\n{}\n\
         When all have started, turn authentication on and check the cluster:\n\n  \
         . {}\n  etcdctl auth enable --create-root\n  etcdctl doctor\n",
        folders.inventory.days,
        word(&folders.ca_dir())?,
        starts?,
        word(&folders.dir.join("root.env"))?,
    ))
}
