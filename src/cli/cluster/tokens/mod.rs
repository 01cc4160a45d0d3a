//! `auth` and `token`: manage authentication and access tokens.

use std::time::{Duration, SystemTime};

use quorate_client::{Bytes, Client, Grant, Mode, Token, Tokens};
use quorate_net::tls::certificate::day;
use quorate_tools::text::escape;
use serde_json::{Value, json};

use crate::cli::args::{AuthCommand, Common, CreateArgs, Escapes, TokenCommand};
use crate::cli::shared::connect::{builder, key, short_lived};
use crate::cli::shared::output::{Failed, exit, insert_bytes, print_line, print_list, warn};
use crate::cli::shared::stderr::say;
use crate::cli::shared::token_file::Destination;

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
            let out = Destination::open(common, out.as_deref())?;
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
    out: Destination,
) -> Result<(), Failed> {
    let Tokens { mode, tokens } = client.tokens().await?;
    if mode != Mode::Off {
        let text = "tokens are already enabled: `quorate token create` creates more";
        return Err(Failed::new(exit::NO, "exists", text));
    }
    if tokens.iter().any(|token| token.name == name) {
        let text = format!(
            "a token \"{name}\" already exists. If you have it: quorate --token-file FILE auth \
             mode require. If not: quorate token revoke {name}, then run this command again"
        );
        return Err(Failed::new(exit::NO, "exists", text));
    }
    let secret = client.create_token(name, Grant::all(), None).await?;
    out.write(name, &secret)?;
    // Use the new token, since a client without one would not get the reply.
    let client = builder(common)?.token(secret).connect().await?;
    client.set_access(if accept { Mode::Accept } else { Mode::Require }).await?;
    if !common.quiet {
        say(
            "this is the only time that the token is shown. Pass it to commands with --token-file or QUORATE_TOKEN_FILE",
        );
    }
    Ok(())
}

/// Runs `quorate token`.
///
/// # Errors
/// If a request fails. Exit code 1 if there is no such token.
pub async fn token(common: &Common, command: &TokenCommand) -> Result<(), Failed> {
    let client = short_lived::with_session(common).await?;
    match command {
        TokenCommand::Create(args) => create(common, &client, args).await,
        TokenCommand::Revoke { name } if quorate_net::secrets::kind_in(name).is_some() => {
            let text = "give the token's name, not a secret: `quorate token list` shows the names";
            Err(Failed::new(exit::NO, "not_found", text))
        }
        TokenCommand::Revoke { name } => Ok(client.revoke_token(name).await?),
        TokenCommand::List => {
            let tokens = client.tokens().await?.tokens;
            print_list(common, "tokens", &tokens, as_json, in_words)
        }
    }
}

async fn create(common: &Common, client: &Client, args: &CreateArgs) -> Result<(), Failed> {
    let prefixes = prefixes(&args.prefix, &args.escapes)?;
    for prefix in &args.prefix {
        if let Some(doubt) = doubt(prefix) {
            let text = format!(
                "--prefix {prefix}: {doubt}, so the token covers only keys that begin with \
                 exactly these characters"
            );
            warn(common.json(), &text);
        }
    }
    let grant = Grant { role: args.role, prefixes };
    let end = args.ttl.map(|ttl| SystemTime::now().checked_add(Duration::from_millis(ttl)));
    let ends_at = match end {
        Some(None) => return Err(Failed::usage("--ttl is longer than the clock can represent")),
        Some(end) => end,
        None => None,
    };
    let out = Destination::open(common, args.out.as_deref())?;
    let secret = client.create_token(&args.name, grant, ends_at).await?;
    out.write(&args.name, &secret)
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

/// Decodes the prefixes. An empty one is refused: it is probably an unset shell variable, and would
/// grant access to all keys.
fn prefixes(words: &[String], escapes: &Escapes) -> Result<Vec<Bytes>, Failed> {
    if words.iter().any(String::is_empty) {
        return Err(Failed::usage("--prefix is empty: leave it out for all keys"));
    }
    words.iter().map(|word| key(word, escapes)).collect()
}

fn as_json(token: &Token) -> Value {
    let keys = |prefix: &Bytes| {
        let mut object = serde_json::Map::new();
        insert_bytes(&mut object, "prefix", prefix);
        Value::from(object)
    };
    let Token { name, grant: Grant { role, prefixes }, ends_at } = token;
    let ends_at = Some(*ends_at).filter(|end| *end != 0);
    let prefixes: Vec<Value> = prefixes.iter().map(keys).collect();
    json!({"name": name, "role": role.as_str(), "keys": prefixes, "ends_at": ends_at})
}

fn in_words(token: &Token) -> String {
    let Token { name, grant: Grant { role, prefixes }, ends_at } = token;
    let keys: Vec<String> = prefixes.iter().map(|prefix| escape(prefix)).collect();
    let keys = if keys.is_empty() { "all keys".to_owned() } else { keys.join(" ") };
    let end = if *ends_at == 0 { String::new() } else { format!("  until {}", day(*ends_at)) };
    format!("{name}  {}  {keys}{end}", role.as_str())
}
