//! Who may connect, and what they may do.

mod drawn_chains;
pub(crate) mod jwt;
mod tls;
mod tokens;
