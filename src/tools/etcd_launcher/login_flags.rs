//! Translates the flags that say when logins expire (`etcd:server/auth/options.go`).

use std::collections::BTreeMap;
use std::time::Duration;

use super::flag_set::{FlagSet, duration};
use super::refused;
use crate::Error;

const JWT_TTL: Duration = Duration::from_secs(300);
/// What `--auth-token-ttl=0` means (`etcd:server/auth/simple_token.go`).
const SIMPLE_TTL: Duration = Duration::from_secs(300);

/// How long a login lasts without use. etcd reads that flag only for simple tokens.
pub(super) fn idle(flag_set: &FlagSet) -> Option<Duration> {
    let is_read = flag_set.text("auth-token-ttl").is_some() && !is_jwt(flag_set);
    is_read.then(|| flag_set.number("auth-token-ttl").map_or(SIMPLE_TTL, Duration::from_secs))
}

fn is_jwt(flag_set: &FlagSet) -> bool {
    flag_set.list("auth-token").first() == Some(&"jwt")
}

/// How long a login lasts, however much it is used.
pub(super) fn ttl(flag_set: &FlagSet, notes: &mut Vec<String>) -> Result<Option<Duration>, Error> {
    let options: Option<BTreeMap<_, _>> = match flag_set.list("auth-token")[..] {
        [] | ["simple", ..] => return Ok(None),
        ["jwt", ref options @ ..] => options.iter().map(|it| it.split_once('=')).collect(),
        _ => None,
    };
    let options =
        options.ok_or_else(|| refused("--auth-token takes simple, or jwt,NAME=VALUE,.."))?;
    let option = |name| options.get(name).copied().filter(|value| !value.is_empty());
    if option("priv-key").is_none() {
        return Err(refused(
            "--auth-token=jwt is refused without priv-key: tokens that others sign are not accepted",
        ));
    }
    notes.push(
        "--auth-token: logins expire, but their tokens are not JWTs, and the keys are not read"
            .to_owned(),
    );
    let ttl = option("ttl").map_or(Some(JWT_TTL), duration).filter(|ttl| ttl.as_millis() > 0);
    ttl.map(Some).ok_or_else(|| refused("the ttl of --auth-token takes a time such as 10m"))
}
