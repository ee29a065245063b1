//! The login form.

use http::StatusCode;
use maud::html;

use super::{Frame, Problem};
use crate::link;
use crate::reply::Reply;

/// The form, with the name and the problem of a failed attempt.
pub(crate) fn login(frame: &Frame<'_>, name: &str, next: &str, problem: Option<&Problem>) -> Reply {
    let content = html! {
        form.card.narrow method="post" action=(link::LOGIN) {
            h1 { "Log in" }
            p.muted { "Use an etcd user. The console shows only what that user may read." }
            @if let Some(problem) = problem { p.error role="alert" { (problem.text) } }
            input type="hidden" name="next" value=(link::after_login(next));
            label for="name" { "User name" }
            input #name name="name" value=(name) autocomplete="username" autocapitalize="none"
                required autofocus[name.is_empty()];
            label for="password" { "Password" }
            input #password name="password" type="password" autocomplete="current-password"
                autofocus[!name.is_empty()];
            button.primary { "Log in" }
        }
    };
    frame.page_with_status(problem.map_or(StatusCode::OK, |it| it.status), "Log in", &content)
}
