//! What surrounds every page: the document head, the navigation and the current user.

use doctor::collect::Refusal;
use http::StatusCode;
use http::request::Parts;
use maud::{DOCTYPE, Markup, html};

use super::{Problem, Visitor};
use crate::cluster::needs_login;
use crate::form::Form;
use crate::reply::{self, Reply};
use crate::widgets::name;
use crate::{Outage, Unconnected, link};

/// The seconds between two loads of a page with auto-refresh.
const REFRESH_SECONDS: u32 = 5;
/// The number of strips into which a page's height is divided, to keep the position at a pause.
const STRIPS: usize = 100;

/// The request that a page responds to.
pub(crate) struct Frame<'a> {
    member: &'a str,
    head: &'a Parts,
    visitor: Option<&'a Visitor>,
    outage: Option<&'a Outage>,
}

impl<'a> Frame<'a> {
    pub(crate) const fn new(member: &'a str, head: &'a Parts, outage: Option<&'a Outage>) -> Self {
        Self { member, head, visitor: None, outage }
    }

    pub(super) const fn for_visitor(self, visitor: &'a Visitor) -> Self {
        Self { visitor: Some(visitor), ..self }
    }

    pub(super) fn path(&self) -> &str {
        self.head.uri.path()
    }

    /// The path with the query.
    pub(crate) fn url(&self) -> &str {
        self.head.uri.path_and_query().map_or("", http::uri::PathAndQuery::as_str)
    }

    pub(crate) fn query(&self) -> Form<'_> {
        Form(self.head.uri.query().unwrap_or_default().as_bytes())
    }

    /// The member that the URL selects.
    pub(super) fn member_id(&self) -> Option<u64> {
        u64::from_str_radix(&self.query().text("member"), 16).ok()
    }

    pub(super) fn is_refreshing(&self) -> bool {
        self.visitor.is_some() && self.query().bytes("refresh").is_some()
    }

    /// This page's URL without auto-refresh.
    fn paused_url(&self) -> String {
        match self.member_id() {
            Some(id) => format!("{}?member={id:x}", self.path()),
            None => self.path().to_owned(),
        }
    }

    /// A link that starts auto-refresh. The frame has the one that pauses it.
    pub(super) fn refresh_switch(&self) -> Markup {
        let url = link::with_field(&self.paused_url(), "refresh", b"on");
        html! { @if !self.is_refreshing() { a.button href=(url) { "Auto-refresh" } } }
    }

    /// Keeps the scroll position at a pause, without a script. Each strip of a refreshing page
    /// clips an invisible copy of the fixed pause button, so a click hits the copy of the strip that
    /// is under the button. It links to the same strip of the paused page.
    fn strips(&self) -> Markup {
        let url = link::with_field(&self.paused_url(), "paused", b"on");
        html! {
            @if self.is_refreshing() || self.query().bytes("paused").is_some() {
                div.strips aria-hidden="true" {
                    @for number in 0..STRIPS {
                        div id={ "at-" (number) } {
                            @if self.is_refreshing() {
                                a href={ (url) "#at-" (number) } tabindex="-1" {}
                            }
                        }
                    }
                }
            }
        }
    }

    /// A link to the login, if that would end one of the other members' refusals.
    pub(super) fn login_notice<'r>(
        &self,
        refusals: impl IntoIterator<Item = &'r Refusal>,
    ) -> Markup {
        html! {
            @if refusals.into_iter().any(needs_login) {
                p.notice #login-again role="status" {
                    "Another member does not accept this login, so its data is missing. "
                    a href=(link::login(self.url())) { "Log in again" }
                    " with a password to see it."
                }
            }
        }
    }

    pub(super) fn page(&self, title: &str, content: &Markup) -> Reply {
        self.page_with_status(StatusCode::OK, title, content)
    }

    pub(crate) fn problem(&self, problem: &Problem) -> Reply {
        let title = problem.status.canonical_reason().unwrap_or("Error");
        let content = html! {
            section.card.narrow {
                h1 { (title) }
                p.error role="alert" { (name(&*problem.text)) }
                p { a href=(link::OVERVIEW) { "Back to the console" } }
            }
        };
        self.page_with_status(problem.status, title, &content)
    }

    pub(super) fn page_with_status(&self, status: StatusCode, title: &str, main: &Markup) -> Reply {
        let document = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    @if self.is_refreshing() {
                        meta http-equiv="refresh" content=(REFRESH_SECONDS);
                    }
                    title { (title) " · " (name(self.member)) " · oxetcd" }
                    link rel="stylesheet" href=(link::STYLE);
                    link rel="icon" href=(link::ICON);
                }
                body {
                    // A refresh resets the focus, so this is the first stop, and always on screen.
                    @if self.is_refreshing() {
                        a.button.on #pause href=(self.paused_url()) { "Pause auto-refresh" }
                    }
                    a.skip href="#main" { "Skip to the content" }
                    header.bar {
                        div {
                            a.brand href=(link::OVERVIEW) { img src=(link::ICON) alt=""; "oxetcd" }
                            @if let Some(visitor) = self.visitor { (self.tabs(visitor)) }
                            span.member { "Member " b { (name(self.member)) } }
                            @if let Some(visitor) = self.visitor { (account(visitor)) }
                        }
                    }
                    main #main { (self.outage_notice(status)) (main) }
                    (self.strips())
                }
            }
        };
        reply::page(status, document)
    }

    /// The banner of a member whose data may be old. The overview has a finding instead.
    fn outage_notice(&self, status: StatusCode) -> Markup {
        let outage = self.outage.filter(|_| self.path() != link::OVERVIEW || !status.is_success());
        html! {
            @if let Some(outage) = outage {
                p.error #outage role="status" {
                    @match outage {
                        Outage::NoLeader(unconnected) => (no_leader(unconnected)),
                        Outage::CatchingUp => {
                            b { "This member is catching up after its start. " }
                            "Until then, password logins fail, and it shows no keys."
                        }
                    }
                }
            }
        }
    }

    fn tabs(&self, visitor: &Visitor) -> Markup {
        let tabs = [
            ("Overview", link::OVERVIEW),
            ("Keys", link::KEYS),
            ("Leases", link::LEASES),
            ("Users", link::USERS),
            ("Activity", link::ACTIVITY),
            ("Events", link::EVENTS),
        ];
        let current = match self.path() {
            link::KEY => link::KEYS,
            link::LEASE => link::LEASES,
            path => path,
        };
        html! {
            nav aria-label="Pages" {
                @for (label, path) in tabs {
                    @if visitor.user.is_root || [link::KEYS, link::LEASES, link::USERS].contains(&path) {
                        a href=(path) aria-current=[(path == current).then_some("page")] { (label) }
                    }
                }
            }
        }
    }
}

fn no_leader(unconnected: &[Unconnected]) -> Markup {
    html! {
        b { "This member has no leader. " }
        "Writes and password logins fail, and its keys may be out of date."
        @if !unconnected.is_empty() {
            " Start or reconnect "
            @for (position, member) in unconnected.iter().enumerate() {
                @if position > 0 { ", " }
                @if member.name.is_empty() { "a new member" } @else { b { (name(&member.name)) } }
                " (" code { (format!("{:x}", member.id)) } ")"
            }
            "."
        }
        " " code { "etcdctl doctor" } " explains the recovery."
    }
}

fn account(visitor: &Visitor) -> Markup {
    html! {
        @if let Some(user) = &visitor.user.name {
            span { "User " b #user { (name(user)) } }
            @if visitor.caller.token.is_some() {
                form method="post" action=(link::LOGOUT) { button #logout { "Log out" } }
            } @else {
                span.badge { "client certificate" }
                a.button href=(link::LOGIN) { "Switch user" }
            }
        }
    }
}
