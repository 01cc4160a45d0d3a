//! Replaces the bcrypt hash that a user has brought from etcd, at the user's first login.

use quorate_actors::access::caller::Caller;
use quorate_actors::gateway::{Client, WriteId};
use quorate_core::kv::WriteOp;
use quorate_core::kv::users::{Password, UserChange, UserOp};
use quorate_core::wire::client::ErrorCode;
use quorate_etcd::Error;

use super::{Call, newest, passwords};

/// Stores `token`, which the user's verified password has given. Returns whether it is valid now.
pub(super) async fn rehash(
    call: &Call,
    name: &str,
    old: &Password,
    token: &str,
) -> Result<bool, Error> {
    let new = passwords::with_token(old.salt, token);
    let op = UserOp::User(name.to_owned(), UserChange::Rehash(new.clone()));
    // The verified password proves the name, as a certificate would.
    let caller = Caller::with_certificate(name);
    let user = Client::new(&call.api.gateway, call.client.way(), caller, call.client.from);
    match user.write(WriteOp::Users(Box::new(op)), WriteId::default()).await {
        Err(failure) if failure.code == ErrorCode::Unauthenticated => return Ok(false),
        written => written?,
    };
    let (access, _) = newest(call).await?;
    Ok(access.users().users.get(name).is_some_and(|user| user.password == Some(new)))
}
