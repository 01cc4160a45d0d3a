//! Gives a user that was copied from etcd a login token, at its first login. Its bcrypt hash is
//! kept, so that the user can be moved back to etcd.

use quorate_actors::gateway::auth::caller::Caller;
use quorate_actors::gateway::{Client, WriteId};
use quorate_etcd::Error;
use quorate_protocol::wire::client::ErrorCode;
use quorate_state::kv::WriteOp;
use quorate_state::kv::users::{Password, UserChange, UserOp};

use super::{Call, newest, passwords};

/// Stores `token`, which was derived from the user's verified password. Returns whether the token
/// is valid afterwards.
pub(super) async fn rehash(
    call: &Call,
    name: &str,
    old: &Password,
    token: &str,
) -> Result<bool, Error> {
    let bcrypt = old.bcrypt.clone();
    let new = Password { bcrypt, ..passwords::with_token(old.salt, token) };
    let op = UserOp::User(name.to_owned(), UserChange::Rehash(new.clone()));
    // The verified password proves the name, as a certificate would.
    let caller = Caller::with_certificate(name);
    let user = Client::new(&call.api.gateway, call.client.way(), caller, call.client.from);
    match user.write(WriteOp::Users(Box::new(op)), WriteId::default()).await {
        Err(failure) if failure.code == ErrorCode::Unauthenticated => return Ok(false),
        written => written?,
    };
    let (access, _) = newest(call).await?;
    let stored = access.users().users.get(name).and_then(|user| user.password.as_ref());
    Ok(stored.is_some_and(|stored| stored.token_hash == new.token_hash))
}
