//! Turns command-line arguments into endpoints, clients, keys and values.

use std::io::{self, IsTerminal};
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use quorate_client::http::ask_in_turn;
use quorate_client::http::refusal::{Refusal, plain};
use quorate_client::{Builder, Client, Security};
use quorate_net::tls::Keyring;
use quorate_net::{EndpointUrl, endpoint_of, without_path};
use quorate_protocol::wire::client::REPAIR_PROGRAM;
use quorate_tools::files::read_bounded;
use quorate_tools::grpc::{GrpcClient, Login};
use quorate_tools::http::named_agent;
use quorate_tools::migrate::Target;
use ureq::config::AutoHeaderValue;
use ureq::http::Uri;
use ureq::typestate::WithoutBody;
use ureq::{Agent, RequestBuilder};

use crate::cli::args::{Common, Escapes};
use crate::cli::shared::config_file::{is_there, load};
use crate::cli::shared::output::{Failed, exit, unescape};
use crate::cli::shared::stderr::say;
use crate::cli::shared::tls_and_token;
use crate::config::address_of;

mod advice;
pub(crate) mod cluster_filter;
pub(crate) mod http;
pub(crate) mod rival_sources;
pub(crate) mod short_lived;

pub use advice::explained;

/// The cluster's name in the built-in configuration.
const DEFAULT_NAME: &str = "demo";

/// The client addresses of the built-in configuration.
const DEFAULT_ENDPOINTS: [&str; 3] = ["127.0.0.1:7101", "127.0.0.1:7102", "127.0.0.1:7103"];
/// The most that `limits.value_bytes` can be set to.
const LONGEST_VALUE_BYTES: u64 = 64 << 20;

/// This program's name, if its command frees a resource.
static REPAIR_NAME: OnceLock<String> = OnceLock::new();

/// Lets this process use the connections and sessions that nodes keep for repairs.
pub(crate) fn use_reserved_slots() {
    REPAIR_NAME.get_or_init(|| format!("{REPAIR_PROGRAM}{}", env!("CARGO_PKG_VERSION")));
}

/// The addresses to try: `--endpoints` (or its variable), else those in the configuration,
/// else the default.
///
/// # Errors
/// If an address is malformed, or the configuration exists but is invalid.
pub fn endpoints(common: &Common) -> Result<Vec<String>, Failed> {
    target(common).map(|(endpoints, _)| endpoints)
}

/// The [`endpoints`], and the name of their cluster: `--cluster` (or its variable), else the name
/// in the configuration that lists them.
pub(crate) fn target(common: &Common) -> Result<(Vec<String>, Option<String>), Failed> {
    let named = common.cluster.clone();
    if !common.endpoints.is_empty() {
        let written: Result<Vec<_>, _> =
            common.endpoints.iter().map(|it| without_http(it)).collect();
        return Ok((checked("--endpoints (or QUORATE_ENDPOINTS)", &written?, endpoint_of)?, named));
    }
    if common.config.is_none() && !is_there(common.config_file()) {
        return Ok((DEFAULT_ENDPOINTS.map(str::to_owned).to_vec(), named));
    }
    let config = load(common)?;
    let mut nodes: Vec<_> = config.nodes.iter().collect();
    // Without a token, only the node on this machine may serve the command.
    if config.needs_several_machines() && !super::tls_and_token::has_token() {
        let own = crate::config::this_machine::candidates(&config);
        nodes.sort_by_key(|node| !own.contains(node));
    }
    let endpoints: Vec<_> = nodes.iter().map(|node| node.client_advertise.clone()).collect();
    // Do not require the name in the unchanged default config.toml, so that commands in its
    // directory also reach the playground.
    let is_shipped = endpoints == DEFAULT_ENDPOINTS && config.cluster.name == DEFAULT_NAME;
    Ok((endpoints, named.or((!is_shipped).then_some(config.cluster.name))))
}

/// Whether a `host:port` leads to this machine only.
pub(crate) fn is_loopback(address: &str) -> bool {
    address.starts_with("localhost:")
        || without_path(address).parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback())
}

/// Strips `http://` or `ws://` from an endpoint. Neither of them turns TLS off.
fn without_http(endpoint: &str) -> Result<String, Failed> {
    let found = EndpointUrl::parse(endpoint.trim()).filter(|url| !url.is_encrypted);
    let Some(url) = found else { return Ok(endpoint.to_owned()) };
    if matches!(tls_and_token::security(), Security::Tls { or_clear: false, .. }) {
        return Err(Failed::usage(
            "an endpoint asks for plaintext, but another one, --ca or the configuration requires TLS: write https://HOST:PORT",
        ));
    }
    Ok(url.endpoint)
}

/// Parses the addresses that the user gave in the option `place`. Extra spaces, empty items and
/// duplicates are ignored.
///
/// # Errors
/// If an address is not `host:port`, or the list is empty.
pub fn addresses(place: &str, written: &[String]) -> Result<Vec<String>, Failed> {
    checked(place, written, address_of)
}

/// Like [`addresses`], for the form that `check` accepts.
fn checked(
    place: &str,
    written: &[String],
    check: fn(&str) -> Result<(), &'static str>,
) -> Result<Vec<String>, Failed> {
    let all = written.join(",");
    let secret = quorate_net::secrets::kind_in(&all);
    if let Some(kind) = secret.or(all.contains('@').then_some("a user or a password")) {
        return Err(Failed::usage(format!(
            "{place} holds {kind}: write HOST:PORT and nothing else"
        )));
    }
    tls_and_token::respect_schemes(written);
    let mut addresses: Vec<String> = Vec::new();
    for address in written.iter().flat_map(|text| text.split_whitespace()) {
        let encrypted = EndpointUrl::parse(address).filter(|url| url.is_encrypted);
        let address = encrypted.as_ref().map_or(address, |url| url.endpoint.as_str());
        if encrypted.is_some() && matches!(tls_and_token::security(), Security::Clear) {
            let text = format!(
                "{place}: https://{address} needs the CA of its certificate: pass --ca FILE or set \
                 QUORATE_CA"
            );
            return Err(Failed::usage(text));
        }
        if let Err(why) = check(address) {
            let text = format!("{place}: \"{address}\" {why}: write HOST:PORT and nothing else");
            return Err(Failed::usage(text));
        }
        if !addresses.iter().any(|known| known == address) {
            addresses.push(address.to_owned());
        }
    }
    if addresses.is_empty() {
        return Err(Failed::usage(format!("{place} names no address: write HOST:PORT")));
    }
    Ok(addresses)
}

/// The endpoint that a request's URL was made from.
pub(crate) fn endpoint_in(uri: &Uri) -> Option<String> {
    let (below, _) = uri.path().rsplit_once("/v1/").or_else(|| uri.path().rsplit_once('/'))?;
    Some(format!("{}{below}", uri.authority()?))
}

/// A client builder with this process's TLS settings and token.
#[must_use]
pub fn client() -> Builder {
    tls_and_token::with_token(Client::builder().security(tls_and_token::security()))
}

/// A client builder with the endpoints, cluster and timeout from the command line.
///
/// # Errors
/// The same as [`endpoints`].
pub fn builder(common: &Common) -> Result<Builder, Failed> {
    let name = concat!("quorate-cli/", env!("CARGO_PKG_VERSION"));
    let name = REPAIR_NAME.get().map_or(name, String::as_str);
    let (endpoints, cluster) = target(common)?;
    let deadline = Duration::from_millis(common.timeout_ms);
    let builder = client().endpoints(endpoints).name(name).deadline(deadline);
    Ok(match cluster {
        Some(cluster) => builder.cluster(cluster),
        None => builder,
    })
}

/// An HTTP client that connects to nodes directly, as the websocket client does. By default ureq
/// would use the proxy in `http_proxy` or `ALL_PROXY` (`Proxy::try_from_env`). Such a proxy can
/// rarely reach the nodes, and would see all data if it could.
#[must_use]
pub fn http_agent() -> Agent {
    match tls_and_token::security() {
        // A redirect must not downgrade the connection to plain HTTP.
        Security::Tls { keyring, or_clear } => agent_with(Some(keyring), !or_clear),
        Security::Clear => agent_with(None, false),
    }
}

/// Like `http_agent`, with other certificates.
pub(crate) fn agent_with(keyring: Option<Arc<Keyring>>, only_tls: bool) -> Agent {
    named_agent(keyring, only_tls, REPAIR_NAME.get().map_or(AutoHeaderValue::Default, Into::into))
}

/// Builds an authenticated GET request to a node.
pub fn http_get(address: &str, page: &str) -> RequestBuilder<WithoutBody> {
    shows_token(http_agent().get(url(address, page)))
}

pub(crate) fn url(address: &str, page: &str) -> String {
    format!("{}://{address}{page}", tls_and_token::scheme(address))
}

/// A node's answer, or why the next node is asked. The outer error ends the command.
pub(crate) type Attempt<T> = Result<Result<T, ureq::Error>, Failed>;

/// The first answer by [`ask_in_turn`], or else the list of reasons. A refusal for good ends the
/// command.
pub(crate) fn first_answer<T>(
    addresses: &[String],
    timeout: Duration,
    attempt: impl FnMut(&str) -> Attempt<T>,
) -> Result<Result<T, String>, Failed> {
    let asked = ask_in_turn(addresses, timeout, attempt)?;
    if let Err(misses) = &asked
        && let Some((code, error)) = misses.refusal()
    {
        let wrong_request = || Failed::new(exit::USAGE, code.as_str(), plain(error));
        return Err(refused(error).unwrap_or_else(wrong_request));
    }
    Ok(asked.map_err(|misses| misses.reasons()))
}

/// Adds this process's token to a request.
pub fn shows_token<B>(request: RequestBuilder<B>) -> RequestBuilder<B> {
    let address = request.uri_ref().and_then(endpoint_in);
    match address.and_then(|address| tls_and_token::token_for(address.as_str())) {
        Some(token) => request.header("authorization", format!("Bearer {token}")),
        None => request,
    }
}

/// Runs a future to completion on a new single-threaded runtime.
///
/// # Errors
/// If the runtime cannot be created, or `work` fails.
pub fn run<T>(work: impl Future<Output = Result<T, Failed>>) -> Result<T, Failed> {
    quorate_tools::runtime::block_on(work)
}

/// Converts a key argument to bytes.
///
/// # Errors
/// If an escape sequence is invalid.
pub fn key(text: &str, escapes: &Escapes) -> Result<Bytes, Failed> {
    if escapes.escaped {
        return unescape(text).map(Bytes::from);
    }
    Ok(Bytes::copy_from_slice(text.as_bytes()))
}

/// A value: the argument's own text, else the contents of the file, else standard input.
///
/// # Errors
/// If an escape sequence is invalid, the file cannot be read, or the value is too large.
pub fn value(text: Option<&str>, file: Option<&Path>, escapes: &Escapes) -> Result<Bytes, Failed> {
    match (text, file) {
        (Some(text), _) => key(text, escapes),
        (None, Some(file)) => read_value(file),
        (None, None) => {
            if io::stdin().is_terminal() {
                say(
                    "quorate: no VALUE follows the key: type it and press Ctrl-D, or Ctrl-C to stop",
                );
            }
            let bytes = read_value(Path::new("-"))?;
            // Probably an unset shell variable in a job without standard input, not an empty value.
            if bytes.is_empty() {
                let text = "there is no VALUE, and standard input is empty. Put a space between \
                            the key and the value. Write '' for an empty value";
                return Err(Failed::usage(text));
            }
            Ok(bytes)
        }
    }
}

fn read_value(file: &Path) -> Result<Bytes, Failed> {
    let bytes = if file == "-" {
        read_bounded(io::stdin().lock(), LONGEST_VALUE_BYTES)
            .map_err(|error| Failed::file("standard input", &error))?
    } else {
        std::fs::File::open(file)
            .and_then(|file| read_bounded(file, LONGEST_VALUE_BYTES))
            .map_err(|error| Failed::file(&file.to_string_lossy(), &error))?
    };
    if bytes.len() as u64 > LONGEST_VALUE_BYTES {
        let text = format!(
            "the value has more than {LONGEST_VALUE_BYTES} bytes, the highest limit that \
             limits.value_bytes allows"
        );
        return Err(Failed::new(exit::USAGE, "too_large", text));
    }
    Ok(bytes)
}

/// Converts HTTP 401 and 403 to a failure. Retrying these, even on another node, cannot help.
pub(crate) fn refused(error: &ureq::Error) -> Option<Failed> {
    let text = match error {
        ureq::Error::StatusCode(401) => {
            "the cluster asks for a token, and got none that it knows: pass --token-file FILE or \
             set QUORATE_TOKEN_FILE"
        }
        ureq::Error::StatusCode(403) => {
            "refused with HTTP 403 and no reason: is a proxy in the way?"
        }
        _ => &Refusal::of(error).filter(|refusal| refusal.status == 403)?.to_string(),
    };
    Some(Failed::new(exit::NOT_PERMITTED, "permission_denied", text))
}

/// A client of etcd's API, with the timeout from the command line. `name` is for messages.
pub(crate) fn grpc(
    common: &Common,
    name: &'static str,
    endpoints: (Vec<String>, Security),
    login: Login,
) -> GrpcClient {
    let timeout = Duration::from_millis(common.timeout_ms);
    GrpcClient::new(name, endpoints, login, timeout, Rc::new(common.clone()))
}

/// The cluster from the command line, as the target of a copy of etcd.
pub(crate) fn copy_target(common: &Common) -> Result<Target, Failed> {
    let (endpoints, name) = target(common)?;
    let login = Login::Token(tls_and_token::token_for);
    Ok(Target {
        client: grpc(common, "Quorate", (endpoints, tls_and_token::security()), login),
        name,
    })
}
