//! Routes a request: assets, login and logout, and the pages of an identified visitor.

use std::time::Duration;

use bytes::Bytes;
use http::header::{ALLOW, SET_COOKIE};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};
use http_body::Body;
use http_body_util::{BodyExt, Limited};
use proto::error::{Code, Error as EtcdError};
use service::{Caller, Error, Remote};

use crate::form::{self, Form};
use crate::pages::{self, Frame, Lapse, Problem, Visitor};
use crate::reply::{self, Reply};
use crate::session::{Cookie, Sessions};
use crate::{Source, link};

/// Holds a login form whose `next` has the longest URL, encoded once more.
const FORM_BYTES_MAX: usize = 256 * 1024;
const FORM_TIMEOUT: Duration = Duration::from_secs(10);

const STYLE: &str = include_str!("../assets/style.css");
const ICON: &str = include_str!("../assets/icon.svg");

/// Whether a path belongs to the console.
#[must_use]
pub fn serves(path: &str) -> bool {
    path == "/ui" || path.starts_with(link::OVERVIEW)
}

/// The console of one member.
pub struct Console<S> {
    source: S,
    member_id: u64,
    member_name: String,
    sessions: Sessions,
}

/// Why a request has no visitor.
enum Unidentified {
    /// With the reason, if the browser had a session.
    NeedsLogin(Option<Lapse>),
    Failed(Error),
}

impl<S: Source> Console<S> {
    /// Creates a console without sessions.
    pub fn new(source: S, member_id: u64, member_name: String) -> Self {
        Self { source, member_id, member_name, sessions: Sessions::default() }
    }

    /// Responds to a request for a path that the console [`serves`].
    pub async fn call<B>(&self, head: &Parts, body: B, remote: &Remote, is_tls: bool) -> Reply
    where
        B: Body<Error: Into<Box<dyn std::error::Error + Send + Sync>>>,
    {
        let cookie = Cookie::new(self.member_id, is_tls);
        let outage = self.source.outage();
        let frame = Frame::new(&self.member_name, head, outage.as_ref());
        let path = head.uri.path();

        if head.method == Method::POST && [link::LOGIN, link::LOGOUT].contains(&path) {
            return match read_form(head, body).await {
                Ok(form) if path == link::LOGIN => {
                    self.log_in(&frame, Form(&form), &cookie, remote).await
                }
                Ok(_) => self.log_out(head, &cookie),
                Err(problem) => frame.problem(&problem),
            };
        }
        if head.method != Method::GET && head.method != Method::HEAD {
            let problem = Problem::new(StatusCode::METHOD_NOT_ALLOWED, "The console is read-only.");
            let allowed = HeaderValue::from_static("GET, HEAD");
            return reply::with_header(frame.problem(&problem), ALLOW, allowed);
        }

        match path {
            "/ui" => reply::redirect(link::OVERVIEW),
            link::STYLE => reply::with_type("text/css; charset=utf-8", STYLE),
            link::ICON => reply::with_type("image/svg+xml", ICON),
            link::LOGIN => self.login_form(&frame).await,
            _ => match self.visitor(head, &cookie, remote).await {
                Ok(visitor) => pages::serve(&self.source, frame, &visitor).await,
                Err(Unidentified::NeedsLogin(lapse)) => {
                    let mut url = link::login(link::after_login(frame.url()));
                    if let Some(lapse) = lapse {
                        url = link::with_field(&url, "reason", lapse.name().as_bytes());
                    }
                    reply::redirect(&url)
                }
                Err(Unidentified::Failed(error)) => frame.problem(&error.into()),
            },
        }
    }

    /// The user of the session or, without a valid one, of the client certificate.
    async fn visitor(
        &self,
        head: &Parts,
        cookie: &Cookie,
        remote: &Remote,
    ) -> Result<Visitor, Unidentified> {
        let session = cookie.read(&head.headers);
        let token = session.and_then(|id| self.sessions.token(id));
        let by_session = token.map(|token| Caller { token: Some(token), ..Caller::within(remote) });
        let by_certificate =
            Caller { common_name: remote.common_name().cloned(), ..Caller::within(remote) };

        let mut lapse = session.map(|_| Lapse::Expired);
        for caller in by_session.into_iter().chain([by_certificate]) {
            match self.source.user(&caller).await {
                Ok(user) => return Ok(Visitor { caller, user }),
                Err(error) if !is_bad_credential(&error) => {
                    return Err(Unidentified::Failed(error));
                }
                Err(error)
                    if caller.token.is_some() && error == EtcdError::AuthOldRevision.into() =>
                {
                    lapse = Some(Lapse::AccessChanged);
                }
                Err(_) => {}
            }
        }
        Err(Unidentified::NeedsLogin(lapse))
    }

    async fn login_form(&self, frame: &Frame<'_>) -> Reply {
        let next = frame.query().text("next");
        let is_auth_off = self.source.user(&Caller::default()).await.is_ok();
        match is_auth_off {
            true => reply::redirect(link::after_login(&next)),
            false => pages::login(frame, "", &next, None),
        }
    }

    async fn log_in(
        &self,
        frame: &Frame<'_>,
        form: Form<'_>,
        cookie: &Cookie,
        remote: &Remote,
    ) -> Reply {
        let name = form.text("name");
        let next = form.text("next");
        match self.source.login(&Caller::within(remote), name.clone(), form.text("password")).await
        {
            Ok(token) => {
                let header = cookie.header(Some(self.sessions.open(token)));
                reply::with_header(reply::redirect(link::after_login(&next)), SET_COOKIE, header)
            }
            Err(error) if is_bad_credential(&error) => {
                let text = "The user name or the password is wrong.";
                pages::login(frame, &name, &next, Some(&Problem::new(StatusCode::FORBIDDEN, text)))
            }
            Err(error) => pages::login(frame, &name, &next, Some(&error.into())),
        }
    }

    fn log_out(&self, head: &Parts, cookie: &Cookie) -> Reply {
        if let Some(id) = cookie.read(&head.headers) {
            self.sessions.close(id);
        }
        reply::with_header(reply::redirect(link::LOGIN), SET_COOKIE, cookie.header(None))
    }
}

async fn read_form<B>(head: &Parts, body: B) -> Result<Bytes, Problem>
where
    B: Body<Error: Into<Box<dyn std::error::Error + Send + Sync>>>,
{
    if form::is_cross_origin(head) {
        return Err(Problem::new(StatusCode::FORBIDDEN, "The form was sent from another site."));
    }
    match tokio::time::timeout(FORM_TIMEOUT, Limited::new(body, FORM_BYTES_MAX).collect()).await {
        Ok(Ok(form)) => Ok(form.to_bytes()),
        Ok(Err(error)) => {
            Err(Problem::new(StatusCode::BAD_REQUEST, format!("The form is unreadable: {error}.")))
        }
        Err(_) => {
            Err(Problem::new(StatusCode::REQUEST_TIMEOUT, "The form did not arrive in time."))
        }
    }
}

/// Whether the error refuses a password, token or certificate, so that another login may succeed.
fn is_bad_credential(error: &Error) -> bool {
    use EtcdError::{AuthFailed, AuthOldRevision, NoPasswordUser, UserEmpty, UserNotFound};
    matches!(error.code, Code::Unauthenticated | Code::PermissionDenied)
        || matches!(
            EtcdError::from_text(&error.message),
            Some(AuthFailed | AuthOldRevision | NoPasswordUser | UserEmpty | UserNotFound)
        )
}
