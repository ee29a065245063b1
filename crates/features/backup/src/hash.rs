//! The hash by which a restored state is compared with the live member's.

use apply::View;
use serde::{Deserialize, Serialize};

/// Hashes of the state after one entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StateHash {
    /// The entry's raft index.
    pub index: u64,
    /// The revision after the entry.
    pub revision: i64,
    /// `HashKV` at that revision: the keys and their history.
    pub keys: u32,
    /// The CRC-32C of the lease IDs. TTLs are left out, because their minimum depends on flags.
    pub leases: u32,
    /// The CRC-32C of the users, the roles and whether auth is enabled.
    pub auth: u32,
}

impl StateHash {
    /// Reads every record of the view.
    ///
    /// # Errors
    /// If the database cannot be read.
    pub fn of(view: &View) -> Result<Self, mvcc::Error> {
        let mut ids: Vec<i64> = view.leases.iter().map(|lease| lease.id.0).collect();
        ids.sort_unstable();
        Ok(Self {
            index: view.index.get(),
            revision: view.read.revision(),
            keys: view.read.hash(0)?.hash,
            leases: ids.iter().fold(0, |crc, id| crc32c::crc32c_append(crc, &id.to_le_bytes())),
            auth: auth(view),
        })
    }
}

fn auth(View { auth, .. }: &View) -> u32 {
    let mut crc = 0;
    // The length keeps the boundaries between values in the hash.
    let mut add = |bytes: &[u8]| {
        crc = crc32c::crc32c_append(crc, &(bytes.len() as u64).to_le_bytes());
        crc = crc32c::crc32c_append(crc, bytes);
    };

    add(&[auth.is_enabled().into()]);
    add(&auth.revision().to_le_bytes());

    for user in auth.user_list() {
        add(user.as_bytes());
        add(auth.password_hash(&user).unwrap_or_default());
        auth.user_get(&user).unwrap_or_default().iter().for_each(|role| add(role.as_bytes()));
    }

    for role in auth.role_list() {
        add(role.as_bytes());
        for permission in auth.role_get(&role).unwrap_or_default() {
            add(&permission.perm_type.to_le_bytes());
            add(&permission.key);
            add(&permission.range_end);
        }
    }
    crc
}
