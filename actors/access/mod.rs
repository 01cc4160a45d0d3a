//! Who a client is, what it may do, and the record of what operators did.

pub mod audit;
pub mod caller;
pub mod login_token;
pub mod strangers;
