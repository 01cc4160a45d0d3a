//! Exchanges a name and a password for a token. It writes nothing to the log, except for `rehash.rs`.

use quorate_actors::gateway::Client;
use quorate_actors::gateway::auth::caller::Caller;
use quorate_actors::gateway::auth::login_token;
use quorate_actors::node_status::LOGINS_AWAITED;
use quorate_etcd::messages::{AuthenticateRequest, AuthenticateResponse};
use quorate_etcd::{Code, Error};
use quorate_protocol::wire::client::Mode;
use quorate_state::kv::users::Users;

use super::rehash::rehash;
use super::{Call, newest, passwords};

pub(in crate::etcd) async fn authenticate(
    call: &Call,
    request: AuthenticateRequest,
) -> Result<AuthenticateResponse, Error> {
    call.client.begin_login();
    let node_status = &call.api.node_status;
    let failed_logins = &call.gateway().failed_logins;
    // Logins of users are not slowed down here, because `Hashing` limits them. A password change
    // causes many refused tokens, and logins must work right after that.
    let has_users =
        call.gateway().state.access.get().is_some_and(|(access, _)| access.users().is_enabled);
    let caller = Caller::with_password(&request.password);
    let by_token = Client::new(&call.api.gateway, call.client.way(), caller, call.client.from);
    let is_new = by_token.verify_jwt().await;
    if !has_users && !stands_for(&by_token, &request.name) {
        failed_logins.slow_down(call.client.from, node_status.clock.now()).await;
    }
    let awaits_logins = node_status.awaits_logins();
    let (access, revision) = newest(call).await?;
    if awaits_logins && access.mode() != Mode::Require {
        return Err(Error::new(Code::Unavailable, format!("quorate: {}", LOGINS_AWAITED)));
    }
    if access.mode() == Mode::Off {
        return Err(Error::AUTH_NOT_ENABLED);
    }
    let is_named_token = stands_for(&by_token, &request.name);
    by_token.record_jwt(is_new);
    let token = match is_named_token {
        true => Some(request.password),
        false if call.gateway().settings.web.refuses_passwords => {
            failed_logins.failed(call.client.from, node_status.clock.now());
            let text = "quorate: this node takes no passwords (etcd.passwords): send a valid JWT";
            return Err(Error::new(Code::FailedPrecondition, text));
        }
        false => {
            let name = request.name.clone();
            let secret = log_in(call, access.users(), request).await?;
            secret
                .and_then(|secret| login_token::issue(&name, secret, &call.gateway().authenticator))
        }
    };
    let Some(token) = token else {
        failed_logins.failed(call.client.from, node_status.clock.now());
        return Err(Error::AUTH_FAILED);
    };
    // etcd's client does not repeat a call after this code, so a program that leaks clients gets none.
    let charged = call.client.charge_login(&token);
    charged.map_err(|failure| Error::new(Code::ResourceExhausted, failure.message))?;
    Ok(AuthenticateResponse { header: Some(call.header(revision)), token })
}

/// Whether a password is one of Quorate's own tokens or a JWT, and stands for this name.
fn stands_for(by_token: &Client, name: &str) -> bool {
    by_token.caller().is_ok_and(|caller| caller.token().is_some() && caller.name() == name)
}

/// If the password changes during the hash, the returned token belongs to the old password and is
/// already invalid.
async fn log_in(
    call: &Call,
    users: &Users,
    request: AuthenticateRequest,
) -> Result<Option<String>, Error> {
    if !users.is_enabled || request.password.len() > passwords::MAX_BYTES {
        return Ok(None);
    }
    let stored = users.users.get(&request.name).and_then(|user| user.password.clone());
    let stored = stored.unwrap_or(passwords::NO_MATCH);
    // Waiting logins must not use up the slots of clients that are logged in.
    call.client.release_slot();
    let hashing = &call.api.shared.passwords;
    match hashing.verify(call, &request.name, request.password, stored.clone()).await? {
        Some(token) if stored.has_only_bcrypt() => {
            Ok(rehash(call, &request.name, &stored, &token).await?.then_some(token))
        }
        token => Ok(token),
    }
}
