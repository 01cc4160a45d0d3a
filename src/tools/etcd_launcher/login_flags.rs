//! Translates the flags that say how users log in, and when logins expire (`etcd:server/auth/options.go`).

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_actors::jwt::{Algorithm, Verifier};

use super::flag_set::{FlagSet, duration};
use super::refused;
use super::settings::Settings;
use super::translation::absolute;
use crate::Error;

const OPTIONS: [&str; 4] = ["pub-key", "priv-key", "sign-method", "ttl"];
const OWN_LOGINS: &str =
    "--auth-token: logins expire, but their tokens are not JWTs, and priv-key is not read";
const JWT_TTL: Duration = Duration::from_secs(300);
/// The default of `--auth-token-ttl`, which 0 also stands for (`etcd:server/auth/simple_token.go`).
const SIMPLE_TTL: Duration = Duration::from_secs(300);

/// How long a login lasts without use. etcd reads that flag only for simple tokens.
pub(super) fn idle(flag_set: &FlagSet) -> Option<Duration> {
    let idle = flag_set.number("auth-token-ttl").map_or(SIMPLE_TTL, Duration::from_secs);
    (!is_jwt(flag_set)).then_some(idle)
}

fn is_jwt(flag_set: &FlagSet) -> bool {
    flag_set.list("auth-token").first() == Some(&"jwt")
}

/// The options of `--auth-token=jwt`, or `None` for simple tokens. An empty one counts as missing.
fn jwt_options(flag_set: &FlagSet) -> Result<Option<BTreeMap<&str, &str>>, Error> {
    let options: Option<BTreeMap<_, _>> = match flag_set.list("auth-token")[..] {
        [] | ["simple", ..] => return Ok(None),
        ["jwt", ref options @ ..] => options.iter().map(|it| it.split_once('=')).collect(),
        _ => None,
    };
    let mut options =
        options.ok_or_else(|| refused("--auth-token takes simple, or jwt,NAME=VALUE,.."))?;
    options.retain(|_, value| !value.is_empty());
    Ok(Some(options))
}

/// How long a login lasts, however much it is used.
pub(super) fn ttl(flag_set: &FlagSet) -> Result<Option<Duration>, Error> {
    let Some(options) = jwt_options(flag_set)? else { return Ok(None) };
    let ttl = options.get("ttl").copied().map_or(Some(JWT_TTL), duration);
    let ttl = ttl.filter(|ttl| ttl.as_millis() > 0);
    ttl.map(Some).ok_or_else(|| refused("the ttl of --auth-token takes a time such as 10m"))
}

/// Sets the key that verifies JWTs.
pub(super) fn translate_keys(
    flag_set: &FlagSet,
    settings: &mut Settings,
    notes: &mut Vec<String>,
) -> Result<(), Error> {
    let Some(options) = jwt_options(flag_set)? else { return Ok(()) };
    for unknown in options.keys().filter(|name| !OPTIONS.contains(name)) {
        notes.push(format!("--auth-token: etcd has no option {unknown:?}, so it is ignored"));
    }
    let public = options.get("pub-key").copied().map(absolute).transpose()?;
    let method = options.get("sign-method").copied().unwrap_or_default();
    let key = public.zip(Algorithm::named(method));
    let has_private_key = options.contains_key("priv-key");
    // With a private key, clients have passwords, so a bad public key must not prevent the start.
    let key =
        key.filter(|(file, algorithm)| !has_private_key || Verifier::can_read(file, *algorithm));
    let Some((file, algorithm)) = key else {
        if !has_private_key {
            return Err(refused(
                "--auth-token=jwt needs priv-key, or else pub-key and a sign-method such as RS256, \
                 PS256, ES256 or EdDSA",
            ));
        }
        notes.push(format!("{OWN_LOGINS}. JWTs are refused without a usable pub-key"));
        return Ok(());
    };
    settings.paths(["jwt.keys"], &[file]);
    settings.set("jwt.format", "etcd");
    if algorithm.is_rsa() {
        settings.set("jwt.rsa_algorithm", method);
    }
    if has_private_key {
        notes.push(OWN_LOGINS.to_owned());
    } else {
        // Such an etcd can sign no token, so nobody may have cared for the passwords.
        settings.set("etcd.passwords", false);
    }
    notes.push("--auth-token: a JWT needs `exp`, and its `revision` is not read".to_owned());
    Ok(())
}
