//! Configuring and starting a client.

use std::env::var_os;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_net::tls::{Pair, Security};
use quorate_net::without_path;
use quorate_protocol::client::{ClusterCheck, Config, Learning, Resume, Session};
use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::{ErrorCode, Op, Relay};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use crate::cluster_check::SharedClusterCheck;
use crate::driver::Driver;
use crate::early_hello::EarlyHello;
use crate::link::{Credentials, Link};
use crate::runtime::Home;
use crate::stale::StaleReads;
use crate::tls::{TlsOptions, refuse_secret};
use crate::token_file::TokenFile;
use crate::watching::Watches;
use crate::{Client, Error, runtime};

/// Microseconds since 1970, or `None` if the clock is not set.
fn wall_clock() -> Option<u64> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
    u64::try_from(since.as_micros()).ok()
}

/// The settings of a [`Client`]. All except the endpoints have defaults.
#[derive(Clone, Debug)]
pub struct Builder {
    config: Config,
    cluster: Option<String>,
    deadline: Duration,
    tls: TlsOptions,
    token_file: Option<TokenFile>,
    /// Whether `QUORATE_ENDPOINTS` applies if no endpoint is added.
    uses_environment: bool,
    is_short_lived: bool,
}

impl Default for Builder {
    fn default() -> Self {
        let client_name = Some(concat!("quorate-client/", env!("CARGO_PKG_VERSION")).to_owned());
        let seed = RandomState::new().build_hasher().finish();
        let config = Config { client_name, seed, relay: Some(Relay::Near), ..Config::default() };
        Self {
            config,
            cluster: None,
            deadline: Duration::from_secs(10),
            tls: TlsOptions::default(),
            token_file: None,
            uses_environment: false,
            is_short_lived: false,
        }
    }
}

impl Builder {
    /// Returns a builder with the settings that the `quorate` command takes from the environment.
    /// An empty variable counts as unset, and the builder's methods override the variables.
    ///
    /// | variable | setting |
    /// |---|---|
    /// | `QUORATE_ENDPOINTS` | [`endpoints`](Self::endpoints), separated by commas |
    /// | `QUORATE_CLUSTER` | [`cluster`](Self::cluster) |
    /// | `QUORATE_CA` | [`ca`](Self::ca) |
    /// | `QUORATE_TOKEN_FILE` | [`token_file`](Self::token_file) |
    /// | `QUORATE_CERT`, `QUORATE_CERT_KEY` | [`certificate`](Self::certificate) |
    ///
    /// The key defaults to the certificate's file with the extension `key`.
    #[must_use]
    pub fn from_env() -> Self {
        let named = |name| var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        let own = named("QUORATE_CERT").map(|certificate| {
            let key =
                named("QUORATE_CERT_KEY").unwrap_or_else(|| certificate.with_extension("key"));
            Pair { certificate, key }
        });
        Self {
            tls: TlsOptions { ca: named("QUORATE_CA"), own, security: None },
            token_file: named("QUORATE_TOKEN_FILE").map(TokenFile::at),
            cluster: named("QUORATE_CLUSTER").map(|name| name.to_string_lossy().into_owned()),
            uses_environment: true,
            ..Self::default()
        }
    }

    /// Adds a node's client address, `host:port`, or a proxy's URL such as `https://db.example/a`.
    /// `https://` and `wss://` turn TLS on, with the system's CAs unless [`Builder::ca`] names one.
    #[must_use]
    pub fn endpoint(mut self, address: impl Into<String>) -> Self {
        self.config.endpoints.push(address.into());
        self
    }

    /// Adds several client addresses, ignoring surrounding spaces and empty strings. The client
    /// prefers the nearest, and learns more addresses from the nodes.
    #[must_use]
    pub fn endpoints<A: Into<String>>(mut self, addresses: impl IntoIterator<Item = A>) -> Self {
        self.config.endpoints.extend(addresses.into_iter().map(Into::into));
        self
    }

    /// Names the cluster, as `cluster.name` in its configuration. Nodes of any other cluster are
    /// skipped, with a warning in the log.
    ///
    /// By default the client keeps the name of the first cluster that it reaches. Calls fail with
    /// `bad_request` if the endpoints that answer at that time belong to different clusters.
    /// Endpoints that the first node lists as members are not asked.
    #[must_use]
    pub fn cluster(mut self, name: impl Into<String>) -> Self {
        self.cluster = Some(name.into());
        self
    }

    /// Turns TLS on, and trusts only nodes whose certificate is signed by a CA in this PEM file
    /// (`quorate certs` writes it to `certs/ca.pem`). The file is reloaded when it changes.
    #[must_use]
    pub fn ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.tls.ca = Some(file.into());
        self
    }

    /// Sets the PEM files of a client certificate and its key, for nodes that require one
    /// (`tls.client_certificates`). Needs [`Builder::ca`].
    #[must_use]
    pub fn certificate(mut self, file: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.tls.own = Some(Pair { certificate: file.into(), key: key.into() });
        self
    }

    /// Uses TLS settings that the program has already prepared. Overrides [`Builder::ca`].
    #[must_use]
    pub fn security(mut self, security: Security) -> Self {
        self.tls.security = Some(security);
        self
    }

    /// Connects without a session, so a write that may have been executed is never retried.
    /// Default: false.
    #[must_use]
    pub fn sessionless(mut self, sessionless: bool) -> Self {
        self.config.sessionless = sessionless;
        self
    }

    /// Whether the client also uses the members that are not among its endpoints, so that one
    /// address is enough. It follows a redirect to the leader in any case. Default: true.
    ///
    /// A node at a learned address must report the same store id as the endpoints. If the node at
    /// the leader's address does not, the client goes through a follower.
    #[must_use]
    pub fn learn_members(mut self, learn: bool) -> Self {
        self.config.learning = if learn { Learning::Always } else { Learning::Never };
        self
    }

    /// Stays on the given endpoints instead of following the leader. Use it for the status of one
    /// node, or for stale reads from that node. Implies [`Builder::sessionless`]. Default: false.
    #[must_use]
    pub fn pinned(mut self, pinned: bool) -> Self {
        self.config.pinned = pinned;
        self.config.sessionless |= pinned;
        self
    }

    /// Sets whether a follower serves this client and forwards its writes, with the same
    /// guarantees. By default a follower does so if that is faster, or if the leader is
    /// unreachable. With `true` it does so whenever it can. With `false` the client uses only the
    /// leader, and opens one connection at a time.
    #[must_use]
    pub fn relay(mut self, relay: bool) -> Self {
        self.config.relay = relay.then_some(Relay::Always);
        self
    }

    /// Connects in fewer round trips, for a program that makes a few calls and ends. A distant
    /// follower serves the client instead of redirecting it, and [`connect`](Self::connect) does not
    /// wait for the list of members. [`Client::close`] may return before the session has ended.
    /// Default: false.
    #[must_use]
    pub fn short_lived(mut self, short_lived: bool) -> Self {
        self.is_short_lived = short_lived;
        self
    }

    /// Sets the time limit for calls that have none of their own. Default: 10 s.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Sets the client's name in the node's log, as `name/version`.
    #[must_use]
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.config.client_name = Some(name.into());
        self
    }

    /// Sets the access token, from `quorate token create` or [`Client::create_token`].
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Self {
        let token: String = token.into();
        // A generated token has no white space, but the file that it was read from does.
        let is_generated = token.trim().starts_with("qt_");
        self.config.token = Some(if is_generated { token.trim().to_owned() } else { token });
        self.token_file = None;
        self
    }

    /// Reads the access token from a file, and switches to a new token when the file is replaced.
    /// Calls, watches, leases and locks continue. If the file becomes unusable, or the cluster
    /// refuses its token, the old token stays.
    ///
    /// Revoke the old token 15 seconds after replacing the file. Writes that are in flight when
    /// their token is revoked may end as [`Error::Unknown`], and cannot be resolved.
    #[must_use]
    pub fn token_file(self, file: impl Into<PathBuf>) -> Self {
        self.shared_token_file(TokenFile::at(file.into()))
    }

    /// Like [`Builder::token_file`], for a file that other clients of this program follow too.
    #[doc(hidden)]
    #[must_use]
    pub fn shared_token_file(mut self, file: TokenFile) -> Self {
        self.config.token = None;
        self.token_file = Some(file);
        self
    }

    /// Sets the most calls in flight. The node's limit applies if it is lower. Default: 1,024.
    #[must_use]
    pub fn window(mut self, window: u64) -> Self {
        self.config.window = window;
        self
    }

    /// How many calls may wait to be sent; more are refused as overloaded. Default: 65,536.
    #[must_use]
    pub fn queue(mut self, queue: usize) -> Self {
        self.config.queue = queue;
        self
    }

    /// Sets how long a connection may be silent while a reply is outstanding. The client then
    /// reconnects. A slow link gets three round trips if that is longer. Default: 2 s.
    #[must_use]
    pub fn silence(mut self, silence: Duration) -> Self {
        self.config.silence = silence;
        self
    }

    /// Resumes an existing session instead of creating one.
    #[must_use]
    pub fn resume(mut self, resume: Resume) -> Self {
        self.config.resume = Some(resume);
        self
    }

    /// Seeds the jitter of retry delays. Default: random.
    #[must_use]
    pub fn seed(mut self, seed: u64) -> Self {
        self.config.seed = seed;
        self
    }

    /// Like [`connect`](Self::connect), but fails at once if every endpoint refuses the connection,
    /// instead of waiting for the cluster to start.
    ///
    /// # Errors
    /// See [`Client::call`].
    ///
    /// # Panics
    /// See [`Builder::connect`].
    pub async fn connect_now(self) -> Result<Client, Error> {
        let (endpoints, _) = self.checked_endpoints()?;
        // Checking first costs a round trip, but leaves no task that retries until the deadline.
        if !self.is_short_lived {
            return match refusal_by_all(&endpoints).await {
                Some(reason) => Err(Error::Unreachable { reason }),
                None => self.connect().await,
            };
        }
        tokio::select! {
            Some(reason) = refusal_by_all(&endpoints) => Err(Error::Unreachable { reason }),
            connected = self.connect() => connected,
        }
    }

    /// Starts the client's task, and waits until a node has accepted the client and sent
    /// the list of members.
    ///
    /// # Errors
    /// If no node answers before the deadline, or a node rejects the client.
    ///
    /// # Panics
    /// In a tokio runtime without time and I/O.
    pub async fn connect(self) -> Result<Client, Error> {
        let is_short_lived = self.is_short_lived;
        let client = self.start()?;
        if is_short_lived {
            client.await_welcome().await?;
        } else {
            client.call(Op::Members, None).await?;
        }
        Ok(client)
    }

    /// Starts the client's task and returns at once, so that a program can start while the cluster is
    /// down. Calls wait until the client is connected, or until their deadline.
    ///
    /// # Errors
    /// If there is no valid endpoint, the cluster's name is invalid, or a certificate or token file
    /// cannot be used.
    ///
    /// # Panics
    /// See [`Builder::connect`].
    pub fn start(mut self) -> Result<Client, Error> {
        let (endpoints, security) = self.checked_endpoints()?;
        let token_file = self.token_file.map(TokenFile::open).transpose()?;
        self.config.token = token_file.as_ref().map(TokenFile::working).or(self.config.token);
        if self.cluster.as_ref().is_some_and(|name| !is_cluster_name(name)) {
            let text = "a cluster's name must have 1 to 64 characters from a-z, 0-9 and -";
            return Err(Error::refused(ErrorCode::BadRequest, text));
        }
        let check = ClusterCheck::new(self.cluster, &endpoints);
        let cluster_check =
            SharedClusterCheck::new(check, self.deadline.min(self.config.silence) / 2);
        let name = self.config.client_name.as_ref().filter(|name| name.is_ascii());
        let program = name.and_then(|name| name.parse().ok());
        let credentials = Credentials { security, program, token_file, cluster_check };
        self.config.endpoints = endpoints;
        self.config.wall_clock = wall_clock();
        if self.is_short_lived {
            self.config.learning = self.config.learning.min(Learning::WhenAsked);
        }
        let hello = self.is_short_lived.then(|| EarlyHello::new(&self.config)).flatten();
        Ok(spawn(Home::of_caller(), self.config, credentials, hello, self.deadline))
    }

    /// The endpoints as `host:port`, and the TLS settings for them.
    fn checked_endpoints(&self) -> Result<(Vec<String>, Security), Error> {
        let refused = |text: &str| Err(Error::refused(ErrorCode::BadRequest, text));
        let mut written = self.config.endpoints.clone();
        if written.is_empty() && self.uses_environment {
            written.extend(var_os("QUORATE_ENDPOINTS").map(|all| all.to_string_lossy().into()));
        }
        // Check for secrets first: they are not recognized once the text is split into words.
        written.iter().try_for_each(|text| refuse_secret(text))?;
        let words = written.iter().flat_map(|text| text.split(',')).flat_map(str::split_whitespace);
        let mut endpoints: Vec<String> = words.map(str::to_owned).collect();
        let security = self.tls.security(&mut endpoints)?;
        match endpoints.first() {
            None if self.uses_environment => {
                refused("the client has no endpoint: set QUORATE_ENDPOINTS to HOST:PORT")
            }
            None => refused("the client has no endpoint"),
            // One valid endpoint is enough to find the cluster.
            Some(first) if !endpoints.iter().any(|endpoint| is_address(endpoint)) => {
                refused(&format!("\"{first}\" is not an address: write HOST:PORT or [IPV6]:PORT"))
            }
            Some(_) => Ok((endpoints, security)),
        }
    }
}

/// Starts the task of a client whose settings have been checked.
pub(crate) fn spawn(
    home: Home,
    config: Config,
    credentials: Credentials,
    hello: Option<EarlyHello>,
    deadline: Duration,
) -> Client {
    let (sender, receiver) = mpsc::channel(config.queue.max(1));
    let watches = Watches::new(config.clone(), credentials.clone());
    let stale = StaleReads::new(&config, credentials.clone());
    let link = Link::new("connection", credentials).with_early_hello(hello);
    let follows_members = config.learns(Learning::Always);
    let session = Session::new(config, Moment(0));
    home.handle().spawn(Driver::new(session, link, stale, follows_members, receiver).run());
    Client::new(home, sender, deadline, watches)
}

/// The last error, if every endpoint refuses a connection.
async fn refusal_by_all(endpoints: &[String]) -> Option<String> {
    let mut reason = None;
    for endpoint in endpoints {
        match runtime::with_io(TcpStream::connect(without_path(endpoint))).await {
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                reason = Some(format!("{endpoint}: {error}"));
            }
            // The node is listening, or may only be slow to answer.
            Ok(_) | Err(_) => return None,
        }
    }
    reason
}

fn is_cluster_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=64).contains(&name.len()) && name.bytes().all(is_allowed)
}

fn is_address(endpoint: &str) -> bool {
    without_path(endpoint).rsplit_once(':').is_some_and(|(host, port)| {
        let lacks_brackets = host.contains(':') && !host.starts_with('[');
        !host.is_empty() && !lacks_brackets && port.parse::<u16>().is_ok()
    })
}
