//! Users: each user's roles, and each role's permissions.

use maud::{Markup, html};
use proto::authpb::permission::Type;
use proto::authpb::{Permission, Role, User};

use super::{Frame, Problem, Visitor};
use crate::reply::Reply;
use crate::widgets::pager::Pager;
use crate::widgets::table::{Cell, table};
use crate::widgets::{empty, name};
use crate::{Source, link};

const PAGE_ROWS: usize = 50;
/// The roles that are shown of a user, and the permissions of a role.
const CELL_ITEMS_MAX: usize = 30;

pub(super) async fn serve(
    source: &impl Source,
    frame: &Frame<'_>,
    visitor: &Visitor,
) -> Result<Reply, Problem> {
    let (users, roles) = source.accounts(&visitor.caller).await?;
    let [user_pager, role_pager] = ["users", "roles"].map(|field| Pager::new(frame.query(), field));
    let user_page = user_pager.page(&users, PAGE_ROWS, |user| &user.name);
    let role_page = role_pager.page(&roles, PAGE_ROWS, |role| &role.name);

    let content = html! {
        div.heading {
            div {
                h1 { "Users and roles" }
                p #scope {
                    @if visitor.user.name.is_none() {
                        "Authentication is off, so these permissions do not apply."
                    } @else if visitor.user.is_root { "Authentication is on." }
                    @else { "Your own user and its roles." }
                }
            }
        }
        section.card.accounts #users {
            header { h2 { "Users" } span.badge { (display::count(users.len() as u64)) } }
            @if user_page.rows.is_empty() { (empty("No users.")) }
            @else { (table(user_page.rows.iter().map(user))) }
            (user_pager.links(&role_pager.url(link::USERS), user_page.next.map(|it| &it.name[..])))
        }
        section.card.accounts #roles {
            header { h2 { "Roles" } span.badge { (display::count(roles.len() as u64)) } }
            @if role_page.rows.is_empty() { (empty("No roles.")) }
            @else { (table(role_page.rows.iter().map(role))) }
            (role_pager.links(&user_pager.url(link::USERS), role_page.next.map(|it| &it.name[..])))
        }
    };
    Ok(frame.page("Users and roles", &content))
}

fn user(user: &User) -> Vec<Cell> {
    let password = if user.options.is_some_and(|it| it.no_password) { "none" } else { "set" };
    let roles = html! {
        @for role in user.roles.iter().take(CELL_ITEMS_MAX) {
            span.badge.accent[role == "root"] { (name(role)) } " "
        }
        (rest(user.roles.len(), "user"))
    };
    vec![
        Cell::name("Name", html! { b.key { (name(&user.name)) } }),
        Cell::text("Password", password),
        Cell::wide("Roles", roles),
    ]
}

fn role(role: &Role) -> Vec<Cell> {
    let permissions = html! {
        @for each in role.key_permission.iter().take(CELL_ITEMS_MAX) { (permission(each)) }
        (rest(role.key_permission.len(), "role"))
    };
    vec![
        Cell::name("Name", html! { b.key { (name(&role.name)) } }),
        Cell::wide("Permissions", permissions),
    ]
}

/// Stands in for the items that a cell lacks.
fn rest(items: usize, command: &str) -> Markup {
    html! {
        @if items == 0 { span.muted { "none" } }
        @if items > CELL_ITEMS_MAX {
            span.muted {
                (items - CELL_ITEMS_MAX) " more, which " code { "etcdctl " (command) " get" } " lists"
            }
        }
    }
}

fn permission(permission: &Permission) -> Markup {
    let key = &permission.key[..];
    let end = &permission.range_end[..];
    let access = match permission.perm_type() {
        Type::Read => "read",
        Type::Write => "write",
        Type::Readwrite => "read, write",
    };
    let shown = |key| html! { span.key { (name(key)) } };
    html! {
        p.permission {
            span.badge { (access) } " "
            @match (key, end) {
                (_, []) => { span.muted { "the key " } (shown(key)) }
                ([] | [0], [0]) => span.muted { "all keys" },
                (_, [0]) => { span.muted { "all keys from " } (shown(key)) }
                _ if client::end_of_prefix(key) == end => { span.muted { "the prefix " } (shown(key)) }
                _ => { span.muted { "from " } (shown(key)) span.muted { " to before " } (shown(end)) }
            }
        }
    }
}
