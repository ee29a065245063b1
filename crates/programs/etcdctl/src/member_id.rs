//! Resolves an argument that is a member's ID or name.

use cli::failure::Failure;
use client::Safety;
use go_format::quote;
use go_format::strconv::parse_uint;
use proto::etcdserverpb::{Member, MemberListRequest};

use crate::context::Context;

/// An argument with this many hexadecimal digits is an ID, and needs no list of the members.
const ID_DIGITS_MIN: usize = 15;

/// The ID that the first argument stands for. `invalid` turns Go's parse error into the failure for
/// an argument that is neither an ID nor a name.
pub async fn resolve(
    context: &Context,
    invalid: impl FnOnce(String) -> Failure,
) -> Result<u64, Failure> {
    let argument = context.arguments.argument(0);
    let id = parse_uint(&argument, 16).map_err(|why| invalid(why.to_string()));
    if argument.is_empty() || (id.is_ok() && argument.len() >= ID_DIGITS_MIN) {
        return id;
    }

    let client = context.client().await?;
    // A lagging member could still list a replaced member under this name.
    let request = MemberListRequest { linearizable: true };
    let members = context.timed(client.send(Safety::Read, &request)).await?.members;

    let id = id.map_err(|failure| failure.with_hint(Some(hint(&members))));
    match named(&members, &argument, id.as_ref().ok().copied())? {
        Some(id_of_name) => Ok(id_of_name),
        None => id,
    }
}

/// The member whose ID or name is `argument`.
pub fn find<'a>(members: &'a [Member], argument: &str) -> Result<&'a Member, Failure> {
    let id = parse_uint(argument, 16).ok();
    let id = named(members, argument, id)?.or(id);
    members.iter().find(|member| Some(member.id) == id).ok_or_else(|| {
        Failure::arguments(format_args!("no member has the name or ID {}", quote(argument)))
            .with_hint(Some(hint(members)))
    })
}

fn hint(members: &[Member]) -> String {
    let mut names = Vec::from_iter(members.iter().map(doctor::label));
    names.sort();
    format!("Give a member's ID, or one of these names: {}.", names.join(", "))
}

/// The member called `name`, unless `id`, which is the same text as a number, is a member too.
fn named(members: &[Member], name: &str, id: Option<u64>) -> Result<Option<u64>, Failure> {
    if members.iter().any(|member| Some(member.id) == id) {
        return Ok(None);
    }

    let found = members.iter().filter(|member| member.name == name);
    let ids: Vec<u64> = found.map(|member| member.id).collect();
    if ids.len() > 1 {
        let ids: Vec<String> = ids.iter().map(|id| format!("{id:x}")).collect();
        let name = quote(name);
        let ids = ids.join(", ");
        return Err(Failure::arguments(format_args!(
            "several members have the name {name}; give one of their IDs: {ids}"
        )));
    }
    Ok(ids.first().copied())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_precedes_a_name_and_a_shared_name_is_refused() {
        let members = [(0xa, "b"), (0xb, "c"), (1, "twin"), (2, "twin")].map(|(id, name)| Member {
            id,
            name: name.to_owned(),
            ..Member::default()
        });
        let find = |name| named(&members, name, parse_uint(name, 16).ok());
        assert_eq!(find("b").ok(), Some(None));
        assert_eq!(find("c").ok(), Some(Some(0xb)));
        assert_eq!(find("other").ok(), Some(None));
        assert!(find("twin").is_err_and(|failure| failure.message().ends_with("IDs: 1, 2")));
    }
}
