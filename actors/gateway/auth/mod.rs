//! Who a client is, and what it may do.

#![expect(clippy::missing_errors_doc, reason = "each error is the refusal that the client gets")]

pub mod authenticator;
pub mod caller;
pub mod enable_logins;
pub mod failed_logins;
pub mod first_tokens;
pub(crate) mod jwt_login;
pub mod login_token;
pub mod logins;
pub mod origin;
