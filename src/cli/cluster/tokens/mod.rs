//! `auth` and `token`: manage authentication and access tokens.

use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use quorate_client::{Bytes, Client, Grant, Mode, Resource, ResourceKind, Token, Tokens};
use quorate_net::tls::certificate::day;
use quorate_protocol::wire::client::ErrorCode;
use quorate_tools::text::{escape, shell_word};
use serde_json::{Value, json};

use crate::cli::args::{
    AuthCommand, Common, CreateArgs, Escapes, TokenCommand, TokenGrantArgs, TokenKeys,
    TokenRotateArgs,
};
use crate::cli::shared::connect::{builder, key, short_lived};
use crate::cli::shared::output::{Failed, exit, hint, insert_bytes, print_line, print_list, warn};
use crate::cli::shared::stderr::say;
use crate::cli::shared::token_file::TokenDestination;

mod recovery;

/// Runs `quorate auth`.
///
/// # Errors
/// If a request fails. Exit code 1 if `init` finds authentication already on.
pub async fn auth(common: &Common, command: &AuthCommand) -> Result<(), Failed> {
    let client = || short_lived::with_session(common);
    match command {
        AuthCommand::Recover(args) => recovery::recover(common, args).await,
        AuthCommand::Init { name, accept, out } => {
            let client = client().await?;
            let out = TokenDestination::open(common, out.as_deref())?;
            init(common, &client, name, *accept, out).await
        }
        AuthCommand::Mode { mode: Some(mode) } => Ok(client().await?.set_access(*mode).await?),
        AuthCommand::Mode { mode: None } => {
            let mode = client().await?.tokens().await?.mode.as_str();
            if common.json() { print_line(json!({"mode": mode})) } else { print_line(mode) }
        }
    }
}

/// Creates and prints the first token, and only then turns authentication on.
async fn init(
    common: &Common,
    client: &Client,
    name: &str,
    accept: bool,
    out: TokenDestination,
) -> Result<(), Failed> {
    let Tokens { mode, tokens } = client.tokens().await?;
    if mode != Mode::Off {
        let text = "tokens are already enabled: `quorate token create` creates more";
        return Err(Failed::new(exit::NO, "exists", text));
    }
    if tokens.iter().any(|token| token.name == name) {
        let (name, word) = (escape(name.as_bytes()), shell_word(name));
        let text = format!(
            "a token \"{name}\" already exists. If you have it: quorate --token-file FILE auth \
             mode require. If not: quorate token revoke {word}, then run this command again"
        );
        return Err(Failed::new(exit::NO, "exists", text));
    }
    let secret = client.create_token(name, Grant::all(), None).await?;
    out.write(name, &secret)?;
    turn_on(common, &secret, if accept { Mode::Accept } else { Mode::Require }).await?;
    if !common.quiet {
        say(
            "this is the only time that the token is shown. Pass it to commands with --token-file or QUORATE_TOKEN_FILE",
        );
    }
    Ok(())
}

/// Uses the new token, since a client without one would not get the reply. Until the mode is set, the
/// nodes on other machines refuse that token, and the client may reach one of those first.
async fn turn_on(common: &Common, secret: &str, mode: Mode) -> Result<(), Failed> {
    let deadline = Instant::now() + Duration::from_millis(common.timeout_ms);
    let builder = builder(common)?.token(secret);
    loop {
        match async { builder.clone().connect().await?.set_access(mode).await }.await {
            Err(quorate_client::Error::NotExecuted {
                code: ErrorCode::Unauthenticated, ..
            }) if Instant::now() < deadline => {}
            done => return Ok(done?),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Runs `quorate token`.
///
/// # Errors
/// If a request fails. Exit code 1 if there is no such token.
pub async fn token(common: &Common, command: &TokenCommand) -> Result<(), Failed> {
    let client = short_lived::with_session(common).await?;
    match command {
        TokenCommand::Create(args) => create(common, &client, args).await,
        TokenCommand::Revoke { name }
        | TokenCommand::Grant(TokenGrantArgs { name, .. })
        | TokenCommand::Rotate(TokenRotateArgs { name, .. })
            if quorate_net::secrets::kind_in(name).is_some() =>
        {
            let text = "give the token's name, not a secret: `quorate token list` shows the names";
            Err(Failed::new(exit::NO, "not_found", text))
        }
        TokenCommand::Grant(args) => grant(common, &client, args).await,
        TokenCommand::Rotate(args) => rotate(common, &client, args).await,
        TokenCommand::Revoke { name } => Ok(client.revoke_token(name).await?),
        TokenCommand::List => {
            let tokens = client.tokens().await?.tokens;
            print_list(common, "tokens", &tokens, as_json, in_words)
        }
    }
}

async fn create(common: &Common, client: &Client, args: &CreateArgs) -> Result<(), Failed> {
    let grant = Grant { role: args.role, prefixes: entries(common, &args.keys)? };
    grant.validate().map_err(Failed::usage)?;
    let ends_at = end_of(args.ttl)?;
    let out = TokenDestination::open(common, args.out.as_deref())?;
    let secret = client.create_token(&args.name, grant, ends_at).await?;
    out.write(&args.name, &secret)
}

async fn grant(common: &Common, client: &Client, args: &TokenGrantArgs) -> Result<(), Failed> {
    let prefixes = entries(common, &args.keys)?;
    if args.role.is_none() && prefixes.is_empty() {
        let text = "name what to add: --prefix, --queue, --lock, --election or --role";
        return Err(Failed::usage(text));
    }
    Ok(client.grant_to_token(&args.name, args.role, prefixes).await?)
}

async fn rotate(common: &Common, client: &Client, args: &TokenRotateArgs) -> Result<(), Failed> {
    let (overlap, ends_at) = (Duration::from_millis(args.overlap), end_of(args.ttl)?);
    let out = TokenDestination::open(common, args.out.as_deref())?;
    // The caller may rotate its own token, and could then never make up for a lost secret.
    let (secret, hash) = quorate_client::new_token()?;
    out.write(&args.name, &secret)?;
    match client.rotate_token_to(&args.name, hash, overlap, ends_at).await {
        Ok(()) => {}
        Err(error @ quorate_client::Error::Unknown { .. }) => {
            let advice = "Keep the new secret, and try it: it works if the token was rotated";
            let failed = Failed::from(error);
            return Err(Failed { message: format!("{}. {advice}", failed.message), ..failed });
        }
        Err(error) => {
            // A script must not install a secret that the cluster has never had.
            let written = args.out.iter().filter(|file| *file != "-");
            let is_plain = |file: &&PathBuf| file.symlink_metadata().is_ok_and(|it| it.is_file());
            written.filter(is_plain).for_each(|file| drop(std::fs::remove_file(file)));
            return Err(error.into());
        }
    }
    let text = "the old secret ends after --overlap, by default in an hour: give the new one to \
                all programs before that";
    hint(common, (!overlap.is_zero()).then(|| text.to_owned()));
    Ok(())
}

/// The time at which a `--ttl` from now is over.
fn end_of(ttl_ms: Option<u64>) -> Result<Option<SystemTime>, Failed> {
    let end = |ttl| {
        let end = SystemTime::now().checked_add(Duration::from_millis(ttl));
        end.ok_or_else(|| Failed::usage("--ttl is longer than the clock can represent"))
    };
    ttl_ms.map(end).transpose()
}

/// The entries of a grant for all flags that name keys.
fn entries(common: &Common, args: &TokenKeys) -> Result<Vec<Bytes>, Failed> {
    let whole = prefixes(&args.prefix, &args.escapes)?;
    let is_partial =
        |prefix: &[u8]| String::from_utf8_lossy(prefix).ends_with(char::is_alphanumeric);
    if let Some((word, _)) = args.prefix.iter().zip(&whole).find(|(_, it)| is_partial(it)) {
        return Err(Failed::usage(neighbours(word)));
    }
    for prefix in args.prefix.iter().chain(&args.partial_prefix) {
        if let Some(doubt) = doubt(prefix) {
            let text = format!(
                "--prefix {prefix}: {doubt}, so the token covers only keys that begin with \
                 exactly these characters"
            );
            warn(common.json(), &text);
        }
    }
    Ok([whole, prefixes(&args.partial_prefix, &args.escapes)?, resources(args)?].concat())
}

/// The entries of a grant for `--queue`, `--lock` and `--election`.
fn resources(args: &TokenKeys) -> Result<Vec<Bytes>, Failed> {
    let kinds = [
        (ResourceKind::Queue, &args.queue),
        (ResourceKind::Lock, &args.lock),
        (ResourceKind::Election, &args.election),
    ];
    let named = kinds.into_iter().flat_map(|(kind, names)| names.iter().map(move |it| (kind, it)));
    let entry = |(kind, name): (ResourceKind, &String)| {
        let name = key(name, &args.escapes)?;
        kind.only(name).ok_or_else(|| {
            let most = ResourceKind::NAME_BYTES;
            Failed::usage(format!("--{} needs a name of 1 to {most} bytes", kind.as_str()))
        })
    };
    named.map(entry).collect()
}

/// Says what else a prefix would cover that ends within a name, and what to write instead.
fn neighbours(prefix: &str) -> String {
    let instead = match prefix.split_once('/') {
        Some((kind @ ("queue" | "lock" | "election"), name)) => {
            format!("For that {kind} alone: --{kind} {}", shell_word(name))
        }
        Some(_) | None => {
            format!("For the keys below it alone: --prefix {}", shell_word(&format!("{prefix}/")))
        }
    };
    let (word, prefix) = (shell_word(prefix), escape(prefix.as_bytes()));
    format!(
        "--prefix {prefix} ends within a name, so it would also cover {prefix}-other. {instead}. \
         For all keys that begin like this: --partial-prefix {word}"
    )
}

/// Describes a character in a prefix that is taken literally but is probably a mistake.
fn doubt(prefix: &str) -> Option<&'static str> {
    Some(match prefix {
        _ if prefix.contains('*') => "a star is not a wildcard",
        _ if prefix.starts_with(['"', '\'', '“', '„', '‘']) => {
            "the quote is part of the prefix"
        }
        _ if prefix.contains(',') => "a comma does not make a list (repeat --prefix)",
        _ if prefix.trim() != prefix => "the space is part of the prefix",
        _ => return None,
    })
}

fn prefixes(words: &[String], escapes: &Escapes) -> Result<Vec<Bytes>, Failed> {
    words.iter().map(|word| key(word, escapes)).collect()
}

fn as_json(token: &Token) -> Value {
    let keys = |prefix: &Bytes| {
        let mut object = serde_json::Map::new();
        match Resource::parse(prefix) {
            Some(resource) => insert_bytes(&mut object, resource.kind().as_str(), resource.name()),
            None => insert_bytes(&mut object, "prefix", prefix),
        }
        Value::from(object)
    };
    let Token { name, grant: Grant { role, prefixes }, ends_at } = token;
    let ends_at = Some(*ends_at).filter(|end| *end != 0);
    let prefixes: Vec<Value> = prefixes.iter().map(keys).collect();
    json!({"name": name, "role": role.as_str(), "keys": prefixes, "ends_at": ends_at})
}

fn in_words(token: &Token) -> String {
    let Token { name, grant: Grant { role, prefixes }, ends_at } = token;
    let entry = |prefix: &Bytes| match Resource::parse(prefix) {
        Some(resource) => format!("{} \"{}\"", resource.kind().as_str(), escape(resource.name())),
        None => escape(prefix),
    };
    let keys: Vec<String> = prefixes.iter().map(entry).collect();
    let whole = if token.grant.is_for_all_keys() { "all keys" } else { "no keys" };
    let keys = if keys.is_empty() { whole.to_owned() } else { keys.join(" ") };
    let end = if *ends_at == 0 { String::new() } else { format!("  until {}", day(*ends_at)) };
    format!("{}  {}  {keys}{end}", escape(name.as_bytes()), role.as_str())
}
