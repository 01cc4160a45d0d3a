//! The TLS settings and the token that this process uses to connect to nodes. They come from the
//! command line or else the configuration. The token follows its file while the command runs.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use quorate_client::{Builder, Security, TokenFile};
use quorate_net::tls::{self, Files, Keyring, Pair, Role};
use quorate_node::exposure::JOIN_TOKEN;
use quorate_protocol::types::NodeId;

use crate::cli::args::{AuthCommand, BackupCommand, Command, Common, Trust};
use crate::cli::shared::config_file::found_config;
use crate::cli::shared::output::{Failed, exit};
use crate::config::Config;

/// The file beside the configuration whose token commands use, unless they are given another.
pub(crate) const ADMIN_TOKEN: &str = "admin.token";
/// The token that backups prefer, beside the configuration.
pub(crate) const BACKUP_TOKEN: &str = "backup.token";

static SECURITY: OnceLock<Security> = OnceLock::new();
/// An address was given as `https://` or `wss://`.
static ONLY_TLS: AtomicBool = AtomicBool::new(false);
static TOKEN: OnceLock<Token> = OnceLock::new();

enum Token {
    File(TokenFile),
    /// It came through a pipe, which cannot be read again.
    Fixed(String),
}

/// The TLS settings for connections to nodes.
#[must_use]
pub fn security() -> Security {
    let mut security = SECURITY.get().cloned().unwrap_or_default();
    if let Security::Tls { or_clear, .. } = &mut security {
        *or_clear &= !ONLY_TLS.load(Ordering::Relaxed);
    }
    security
}

/// Disables the plaintext fallback of `tls.mode = "accept"` if any address asks for TLS.
pub(crate) fn respect_schemes(addresses: &[String]) {
    if addresses.iter().any(|address| address.contains("https://") || address.contains("wss://")) {
        ONLY_TLS.store(true, Ordering::Relaxed);
    }
}

pub(crate) fn has_token() -> bool {
    TOKEN.get().is_some()
}

/// The token for a request to `address`: the newest one in its file that the cluster accepts.
pub(crate) fn token_for(address: &str) -> Option<String> {
    TOKEN.get().map(|token| match token {
        Token::File(file) => file.token_for(address, &security()),
        Token::Fixed(token) => token.clone(),
    })
}

/// Gives a client this process's token.
pub(crate) fn with_token(builder: Builder) -> Builder {
    match TOKEN.get() {
        Some(Token::File(file)) => builder.shared_token_file(file.clone()),
        Some(Token::Fixed(token)) => builder.token(token),
        None => builder,
    }
}

/// Loads the token from `--token-file`, if given.
fn prepare_token(trust: &Trust) -> Result<(), Failed> {
    trust.token_file.as_deref().map_or(Ok(()), load_token)
}

fn load_token(file: &Path) -> Result<(), Failed> {
    let token = crate::cli::shared::token_file::read(file)?;
    let _ = TOKEN.set(match file.is_file() {
        true => Token::File(TokenFile::with(file.to_owned(), token)),
        false => Token::Fixed(token),
    });
    Ok(())
}

/// Whether a command connects to nodes as a client.
pub(crate) fn is_needed(command: &Command) -> bool {
    !matches!(
        command,
        Command::Node(_)
            | Command::Etcd { .. }
            | Command::Playground(_)
            | Command::Config { .. }
            | Command::Certs { .. }
            | Command::Auth { command: AuthCommand::Recover(_) }
            | Command::Restore(_)
            | Command::Recover(_)
            | Command::Fsync(_)
            | Command::Doctor { directory: Some(_) }
            | Command::Completions { .. }
            | Command::Man { .. }
            | Command::Version
    )
}

/// Loads the TLS settings and the token for a client command.
///
/// # Errors
/// If a certificate, key or token file cannot be used.
pub(crate) fn prepare(common: &Common) -> Result<(), Failed> {
    respect_schemes(&common.endpoints);
    prepare_token(&common.trust)?;
    let own = own(&common.trust)?;
    let found = match &common.trust.ca {
        Some(ca) => of_files(ca.clone(), own, false)?,
        None => match configured(common) {
            Some(config) => of_config(&config, own)?,
            None if ONLY_TLS.load(Ordering::Relaxed) => of_system(own)?,
            None => Security::Clear,
        },
    };
    let _ = SECURITY.set(found);
    Ok(())
}

/// Loads the TLS settings and the token for a node, which acts as a client when it joins a cluster.
///
/// # Errors
/// If a certificate or key cannot be used.
pub(crate) fn prepare_node(config: &Config, trust: &Trust) -> Result<(), Failed> {
    // The variable is often inherited from an administrator's shell.
    if let Err(failed) = prepare_token(trust) {
        log::warn!("{}. The node needs a token only to join a cluster", failed.message);
    }
    if config.tls.client_mode() != "off" {
        let _ = SECURITY.set(of_config(config, None)?);
    }
    Ok(())
}

/// Loads `join.token` from the configuration's directory, unless a token was given. A service can
/// then join a cluster without a change to its command line.
pub(crate) fn prepare_join(config: &Config, node: NodeId) -> Result<(), Failed> {
    prepare_default_token(&config.file(JOIN_TOKEN, node))
}

/// Loads the token beside the configuration, unless one was given. A backup job prefers a token of
/// its own, and so needs no shell to look for it. No such token goes to another cluster's address.
pub(crate) fn prepare_token_beside(common: &Common, command: &Command) -> Result<(), Failed> {
    let is_backup = matches!(
        command,
        Command::Backup { command: BackupCommand::Save { .. } | BackupCommand::Follow(_) }
    );
    let names = is_backup.then_some(BACKUP_TOKEN).into_iter().chain([ADMIN_TOKEN]);
    let mut files = names.map(|name| common.config_file().with_file_name(name));
    let Some(file) = files.find(|file| file.exists()) else { return Ok(()) };
    let is_for_its_nodes = |config: Config| common.endpoints.iter().all(|it| lists(&config, it));
    // An empty variable asks for no token.
    let is_chosen =
        common.trust.token_file.is_some() || std::env::var_os("QUORATE_TOKEN_FILE").is_some();
    if !is_chosen && found_config(common).is_some_and(is_for_its_nodes) {
        load_token(&file)?;
    }
    Ok(())
}

fn lists(config: &Config, address: &str) -> bool {
    config.nodes.iter().any(|node| node.client_advertise == address.trim())
}

fn prepare_default_token(file: &Path) -> Result<(), Failed> {
    if !has_token() && file.exists() {
        load_token(file)?;
    }
    Ok(())
}

/// Returns the configuration if it enables TLS and describes the nodes to connect to. `--endpoints`
/// may point to a different cluster.
fn configured(common: &Common) -> Option<Config> {
    let config = found_config(common).filter(|config| config.tls.client_mode() != "off")?;
    let is_ours = |address: &String| address.contains("://") || lists(&config, address);
    let ours = common.config.is_some() || common.endpoints.iter().all(is_ours);
    ours.then_some(config)
}

fn own(trust: &Trust) -> Result<Option<Pair>, Failed> {
    match (&trust.cert, &trust.cert_key) {
        (None, None) => Ok(None),
        (None, Some(_)) => Err(Failed::usage("--cert-key needs its certificate: add --cert FILE")),
        (Some(certificate), key) => {
            let key = key.clone().unwrap_or_else(|| certificate.with_extension("key"));
            Ok(Some(Pair { certificate: certificate.clone(), key }))
        }
    }
}

fn of_config(config: &Config, own: Option<Pair>) -> Result<Security, Failed> {
    let ids: Vec<NodeId> = config.nodes.iter().map(|node| node.id).collect();
    let readable = |path: &PathBuf| std::fs::File::open(path).is_ok();
    let of = |written: &str| ids.iter().map(|id| config.file(written, *id)).collect::<Vec<_>>();
    let all = of(&config.tls.ca);
    let ca = all.iter().find(|file| readable(file)).or(all.first()).cloned().unwrap_or_default();
    // Using a node's key grants nothing new: a user who can read it can already act as that node.
    let [certificate, key] = config.tls.own_as_client();
    let pairs = of(certificate).into_iter().zip(of(key));
    let mut pairs = pairs.map(|(certificate, key)| Pair { certificate, key });
    let of_node = || pairs.find(|pair| readable(&pair.certificate) && readable(&pair.key));
    let own = if config.tls.client_certificates { own.or_else(of_node) } else { own };
    of_files(ca, own, config.tls.mode == "accept")
}

fn of_system(own: Option<Pair>) -> Result<Security, Failed> {
    let keyring =
        tls::system_keyring(own).map_err(|why| Failed::new(exit::CONFIG, "certificates", why))?;
    Ok(Security::Tls { keyring: Arc::new(keyring), or_clear: false })
}

pub(crate) fn of_files(ca: PathBuf, own: Option<Pair>, or_clear: bool) -> Result<Security, Failed> {
    let hint = if ca.exists() { "" } else { ". Specify the file with the nodes' CA certificate" };
    let keyring = Keyring::open(Files { ca, own }, Role::Client)
        .map_err(|why| Failed::new(exit::CONFIG, "certificates", why + hint))?;
    Ok(Security::Tls { keyring: Arc::new(keyring), or_clear })
}

/// Returns `https` or `http`. If both are allowed, probes the node to find out.
pub(crate) fn scheme(address: &str) -> &'static str {
    let security = security();
    let encrypted = match &security {
        Security::Clear => false,
        Security::Tls { or_clear: false, .. } => true,
        Security::Tls { or_clear: true, .. } => {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let dialled = runtime.map(|runtime| runtime.block_on(tls::dial(address, 0, &security)));
            // Never send the token unencrypted just because a certificate was refused.
            !matches!(dialled, Ok(Ok(stream)) if !stream.is_encrypted())
        }
    };
    if encrypted { "https" } else { "http" }
}
