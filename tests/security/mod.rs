//! Who may connect, and what they may do.

mod tls;
mod tokens;
