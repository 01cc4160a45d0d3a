//! Who may connect, and what they may do.

pub(crate) mod jwt;
mod tls;
mod tokens;
