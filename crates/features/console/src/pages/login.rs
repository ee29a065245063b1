//! The login form.

use http::StatusCode;
use maud::html;

use super::{Frame, Problem};
use crate::link;
use crate::reply::Reply;

/// Why a visitor's session has ended.
#[derive(Clone, Copy)]
pub(crate) enum Lapse {
    /// A JWT names the revision of the users and roles, so any change of those voids it.
    AccessChanged,
    Expired,
}

impl Lapse {
    /// The value of the login URL's `reason`.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::AccessChanged => "access-changed",
            Self::Expired => "expired",
        }
    }

    const fn text(self) -> &'static str {
        match self {
            Self::AccessChanged => {
                "A user or a role was changed, which ends every login with a JWT."
            }
            Self::Expired => {
                "Your login has expired, your user was changed, or the member has restarted."
            }
        }
    }
}

/// The form, with the name and the problem of a failed attempt.
pub(crate) fn login(frame: &Frame<'_>, name: &str, next: &str, problem: Option<&Problem>) -> Reply {
    let reason = frame.query().text("reason");
    let lapse = [Lapse::AccessChanged, Lapse::Expired].into_iter().find(|it| it.name() == reason);

    let content = html! {
        form.card.narrow method="post" action=(link::LOGIN) {
            h1 { "Log in" }
            p.muted { "Use an etcd user. The console shows only what that user may read." }
            @if let Some(lapse) = lapse {
                p.notice #lapse role="status" { (lapse.text()) " Log in again to return to your page." }
            }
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
