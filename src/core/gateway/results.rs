//! Decides what a caller may do with the result of a read, by its rights when the result arrives.

use quorate_protocol::types::TokenId;
use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{ErrorCode, Failure, Lease, Success};
use quorate_state::kv::StateMachine;

/// The part of a read's result that a caller with these rights may see.
#[must_use]
pub fn shown(rights: &Rights, mut success: Success) -> Success {
    if let Success::Lease(lease) = &mut success {
        rights.restrict(lease);
    }
    if let Success::Tokens(all) = &mut success {
        all.tokens.retain(|it| matches!(rights, Rights::Grant(own) if own.includes(&it.grant)));
    }
    success
}

/// Completes [`RenewalCheck::Keys`](super::RenewalCheck::Keys). `lease` is the result of a confirmed
/// read of the lease and its keys, and `state` is at least as new.
///
/// # Errors
/// If the lease has keys outside the caller's rights, or is another's and has none.
pub fn check_renewal(
    token: Option<TokenId>,
    rights: &Rights,
    mut lease: Lease,
    state: &StateMachine,
) -> Result<(), Failure> {
    if !rights.restrict(&mut lease) {
        let text = format!("lease {} has keys that your token does not cover", lease.lease);
        return Err(Failure::new(ErrorCode::PermissionDenied, text));
    }
    token.map_or(Ok(()), |token| state.may_take_lease(token, lease.lease))
}
