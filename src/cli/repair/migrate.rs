//! `migrate`: copies a running etcd into an empty cluster.

use std::fmt::Display;
use std::path::Path;

use quorate_client::Security;
use quorate_etcd::messages::AuthenticateRequest;
use quorate_net::text;
use quorate_net::tls::Pair;
use quorate_tools::grpc::Login;
use quorate_tools::migrate::Migration;
use quorate_tools::{Cause, Error};
use serde_json::json;

use crate::cli::args::{Common, MigrateArgs};
use crate::cli::shared::output::{Failed, print_line};
use crate::cli::shared::tls_and_token::of_files;
use crate::cli::shared::{connect, signals};
use crate::config::address_of;

/// Runs `quorate migrate`.
///
/// # Errors
/// If either side refuses, the data does not fit, or `--finish` finds that etcd still receives
/// writes or differs from the copy.
pub async fn migrate(common: &Common, args: &MigrateArgs) -> Result<(), Failed> {
    let source = connect::grpc(common, "etcd", (endpoints(args)?, security(args)?), login(args)?);
    let print = |stage: &str, revision, text: &str| {
        if common.json() {
            return write_line(&json!({"stage": stage, "revision": revision}));
        }
        if common.quiet { Ok(()) } else { write_line(&text) }
    };
    let migration = Migration::new(common, source, connect::copy_target(common)?, &print);
    if args.finish {
        return Ok(migration.finish(!args.no_freeze, signals::stop_or_hangup()).await?);
    }
    Ok(migration.copy(connect::copy_target(common)?).await?)
}

/// Prints a line for the migration, which must unfreeze etcd if that fails.
fn write_line(line: &dyn Display) -> Result<(), Error> {
    print_line(line).map_err(|failed| Error { cause: Cause::File, message: failed.message })
}

fn endpoints(args: &MigrateArgs) -> Result<Vec<String>, Failed> {
    if args.from.iter().any(|written| written.contains('@')) {
        return Err(Failed::usage("--from holds a user or a password: use --from-user"));
    }
    let written = args.from.iter().flat_map(|written| written.split_whitespace());
    let bare = written.map(|written| {
        let (scheme, address) = written.split_once("://").unwrap_or(("", written));
        let address = address.trim_end_matches('/');
        let why = match (scheme, args.from_ca.is_some(), address_of(address)) {
            (_, _, Err(why)) => format!("{why}: write HOST:PORT"),
            ("https", false, _) => "needs the CA of its certificate: add --from-ca FILE".to_owned(),
            ("http", true, _) => "asks for plaintext, but --from-ca requires TLS".to_owned(),
            ("" | "http" | "https", _, _) => return Ok(address.to_owned()),
            _ => "is neither http:// nor https://".to_owned(),
        };
        Err(Failed::usage(format!("--from: \"{written}\" {why}")))
    });
    let all = bare.collect::<Result<Vec<_>, _>>()?;
    if all.is_empty() { Err(Failed::usage("--from names no address")) } else { Ok(all) }
}

fn security(args: &MigrateArgs) -> Result<Security, Failed> {
    let own = args.from_cert.clone().map(|certificate| {
        let key = args.from_key.clone().unwrap_or_else(|| certificate.with_extension("key"));
        Pair { certificate, key }
    });
    args.from_ca.clone().map_or(Ok(Security::Clear), |ca| of_files(ca, own, false))
}

fn login(args: &MigrateArgs) -> Result<Login, Failed> {
    let Some(user) = &args.from_user else { return Ok(Login::Anonymous) };
    let (name, password) = match (&args.from_password_file, user.split_once(':')) {
        (Some(file), _) => (user.as_str(), password_in(file)?),
        (None, Some((name, password))) => (name, password.to_owned()),
        (None, None) => return Err(Failed::usage("--from-user needs --from-password-file FILE")),
    };
    Ok(Login::Password(AuthenticateRequest { name: name.to_owned(), password }))
}

/// Drops the line ends that an editor adds after the password.
fn password_in(file: &Path) -> Result<String, Failed> {
    let name = file.to_string_lossy();
    let text = text::read_file(file, 64 << 10).map_err(|error| Failed::text_file(&name, &error))?;
    let password = Some(text.trim_end_matches(['\r', '\n']));
    let password = password.filter(|it| !it.is_empty() && !it.contains('\n')).map(str::to_owned);
    password.ok_or_else(|| Failed::usage(format!("{name} must be one line: the password")))
}
