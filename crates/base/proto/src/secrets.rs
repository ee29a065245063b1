//! `Debug` for the messages that have a password, a hash of one, or a token. The generator derives
//! none for them.

use std::fmt;

use crate::authpb::User;
use crate::etcdserverpb::{
    AuthUserAddRequest, AuthUserChangePasswordRequest, AuthenticateRequest, AuthenticateResponse,
    InternalAuthenticateRequest,
};
use crate::oxetcd::v1::CheckRootPasswordRequest;

/// Implements `Debug` with only the listed fields.
macro_rules! debug_only {
    ($message:ident: $($field:ident),*) => {
        impl fmt::Debug for $message {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter
                    .debug_struct(stringify!($message))
                    $(.field(stringify!($field), &self.$field))*
                    .finish_non_exhaustive()
            }
        }
    };
}

debug_only!(User: name, roles, options);
debug_only!(AuthenticateRequest: name);
debug_only!(AuthenticateResponse: header);
debug_only!(AuthUserAddRequest: name, options);
debug_only!(AuthUserChangePasswordRequest: name);
debug_only!(InternalAuthenticateRequest: name);
debug_only!(CheckRootPasswordRequest:);
