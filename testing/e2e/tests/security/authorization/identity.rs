//! The callers that every route is tried with, and what each rule does to them.

/// What decides whether a request is served.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// Credentials are ignored.
    Open,
    /// No credentials are needed, but a token must be valid.
    Guest,
    /// Any authenticated caller.
    User,
    /// Any authenticated caller whose name is that of a user.
    ExistingUser,
    /// Permission for the keys, at the current auth revision; true if alice has it.
    Keys(bool),
    /// As `Keys(true)`, but a refused stream closes without a message or an error, as in Go.
    SilentKeys,
    /// Root, and alice, whose user or role the request is about.
    Owner,
    /// A user with the role `root`.
    Root,
}

/// The token that a caller sends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Token {
    None,
    /// Text that is not a JWT.
    Garbage,
    /// Root's claims, signed with another key.
    Forged,
    /// Root's claims with the right key, past their expiry.
    Expired,
    /// Alice's claims at an earlier auth revision.
    Stale,
    /// From `Authenticate` as this user.
    Of(&'static str),
}

/// A caller's credentials.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Identity {
    pub token: Token,
    /// With a client certificate over TLS; otherwise the plain-text listener is used.
    pub common_name: Option<&'static str>,
    /// Sends the metadata with which Go's gateway marks its own connection.
    pub is_via_go_gateway: bool,
}

const fn token(token: Token) -> Identity {
    Identity { token, common_name: None, is_via_go_gateway: false }
}

const fn certificate(common_name: &'static str) -> Identity {
    Identity { common_name: Some(common_name), ..token(Token::None) }
}

pub const ROOT_CERTIFICATE: Identity = certificate("root");

/// `alice` has permissions and `bob` has none; `stranger` is not a user.
pub const IDENTITIES: [Identity; 16] = [
    token(Token::None),
    token(Token::Garbage),
    token(Token::Forged),
    token(Token::Expired),
    token(Token::Stale),
    token(Token::Of("bob")),
    token(Token::Of("alice")),
    token(Token::Of("root")),
    certificate(""),
    certificate("stranger"),
    certificate("bob"),
    certificate("alice"),
    ROOT_CERTIFICATE,
    Identity { token: Token::Expired, ..ROOT_CERTIFICATE },
    Identity { token: Token::Of("bob"), ..ROOT_CERTIFICATE },
    Identity { is_via_go_gateway: true, ..ROOT_CERTIFICATE },
];

/// What a stream that closes without a message is reported as.
pub const NO_MESSAGE: &str = "the stream closed without a message";

const INVALID_TOKEN: &str = "etcdserver: invalid auth token";
const NO_USER: &str = "etcdserver: user name is empty";
const DENIED: &str = "etcdserver: permission denied";

impl Identity {
    /// The same caller where certificates name no user.
    pub const fn without_certificate(self) -> Self {
        token(self.token)
    }

    /// The error that this caller must get under `rule`; `None` if the request is served.
    pub fn refusal(self, rule: Rule) -> Option<&'static str> {
        match rule {
            Rule::Open => return None,
            Rule::SilentKeys => return self.refusal(Rule::Keys(true)).map(|_| NO_MESSAGE),
            _ => {}
        }
        let user = match self.token {
            Token::Garbage | Token::Forged | Token::Expired => return Some(INVALID_TOKEN),
            Token::Stale => Some("alice"),
            Token::Of(user) => Some(user),
            Token::None => self.common_name.filter(|_| !self.is_via_go_gateway),
        };
        match (rule, user) {
            (Rule::Guest, _) => None,
            (_, None) => Some(NO_USER),
            (Rule::User, _) | (_, Some("root")) => None,
            (Rule::ExistingUser, Some("alice" | "bob")) => None,
            (Rule::Keys(_), _) if self.token == Token::Stale => {
                Some("etcdserver: revision of auth store is old")
            }
            (Rule::Keys(true) | Rule::Owner, Some("alice")) => None,
            (Rule::Owner | Rule::Root, Some("")) => Some(NO_USER),
            (Rule::Owner | Rule::Root, Some("stranger")) => Some("etcdserver: user name not found"),
            _ => Some(DENIED),
        }
    }
}
