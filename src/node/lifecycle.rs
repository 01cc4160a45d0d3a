//! The thread that starts a node, answers its owner while it runs, and cleans up after it.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

use quorate_actors::lifecycle::Start;
use quorate_actors::node_status::first_start::FirstStart;
use quorate_actors::node_status::leadership::KnownLeader;
use quorate_actors::runtime::fatal::{ShutdownHandle, attempt};
use quorate_client::{Builder, Client, NodeId, Security};
use quorate_config::this_machine;
use quorate_core::start::{Answers, Decision, PeerQuestion};
use quorate_protocol::types::ClusterId;
use quorate_server::run::{self, Listeners, Probe};
use quorate_store::locks;
use tokio::sync::{mpsc, watch};

use crate::config::{Layout, Resolved};
use crate::loopback::{self, LoopbackAddresses};
use crate::open_files::Share;
use crate::owner_requests::{OwnerRequest, answer_all, await_ready};
use crate::start::{self, Launcher};
use crate::{Config, Ended, Error, ErrorKind, boot, bootstrap, exposure, join, jwt, tls};

/// How often to look whether the node's locks are free.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How long to wait for a stopped node's locks to become free. The wait is limited because another
/// node may have taken them.
const UNLOCK_WAIT: Duration = Duration::from_secs(2);
/// How long a node without a configuration file waits for its clients to hang up. A test that
/// drops the node often blocks the very thread that its clients run on.
const SHORT_CLOSE_WAIT: Duration = Duration::from_millis(20);

type Leaders = watch::Receiver<KnownLeader>;

/// The thread's ends of the channels to the node's owner.
pub(crate) struct Owner {
    /// Gets one message, when the node listens or has failed to start.
    pub(crate) started: mpsc::UnboundedSender<Result<(Started, Leaders), Error>>,
    pub(crate) questions: mpsc::UnboundedReceiver<OwnerRequest>,
    pub(crate) asks_to_stop: watch::Receiver<bool>,
}

/// What the owner learns about a node that has started.
#[derive(Clone, Debug)]
pub(crate) struct Started {
    pub(crate) id: NodeId,
    pub(crate) address: String,
    pub(crate) client: Builder,
}

/// A node that has everything it needs to run.
struct Prepared {
    start: Start,
    first_start: Option<FirstStart>,
    listeners: Listeners,
    started: Started,
}

/// Runs a node until it is asked to stop, or halts. Nothing of the node is left when this returns.
pub(crate) fn live(
    config: &Config,
    owner: &mut Owner,
    shutdown: &ShutdownHandle,
) -> Result<(), Error> {
    let mut resolved = config.resolve()?;
    let system = actix_rt::System::new();
    let living = async {
        let prepared = tokio::select! {
            prepared = prepare(&mut resolved) => prepared?,
            _ = owner.asks_to_stop.wait_for(|asks| *asks) => return Ok(()),
        };
        run(prepared, resolved.layout, owner).await
    };
    let lived = attempt(|| system.block_on(living)).unwrap_or(Ok(()));
    shutdown.join_threads();
    drop(system);
    if !lived.as_ref().is_err_and(|error| error.kind() == ErrorKind::DataInUse) {
        await_unlocked(&resolved.node.data_dir);
    }
    lived
}

async fn prepare(resolved: &mut Resolved) -> Result<Prepared, Error> {
    let Resolved { config, node, listeners, layout, launcher, reread } = resolved;
    start::require_disk(config, node, *launcher)?;
    let exposure = exposure::check(config, node, *launcher)?;
    this_machine::warn_of_unreachable(config, node);
    let keyrings = tls::keyrings(config, node)?;
    let verifier = jwt::load(config, node)?;
    let security = tls::client_security(config, node)?;
    let joins = cluster_to_join(config, node, &security).await?;
    let mut start = boot::prepare(config, node, *launcher, joins, Share::Half, reread.take())?;
    start.settings.web.exposure = exposure;
    start.settings.tls = keyrings;
    start.settings.jwt = verifier;
    let first_start = bootstrap::prepare(node, &start)?;
    let listeners =
        listeners.take().map_or_else(|| Listeners::bind(&node.client, &node.peer), Ok)?;
    if *layout == Layout::Alone {
        LoopbackAddresses::save(&listeners, &node.data_dir)?;
    }
    if *layout != Layout::Configured {
        start.settings.close_wait = SHORT_CLOSE_WAIT;
        // Tests start many such nodes at once, and each has few clients.
        if config.runtime.threads == 0 {
            start.settings.client_threads = 1;
        }
    }
    let address = match security {
        Security::Clear => from_this_machine(loopback::address_of(&listeners.clients)?).to_string(),
        // The certificate is valid for the advertised name.
        Security::Tls { .. } => node.client_advertise.clone(),
    };
    let others = config.nodes.iter().filter(|other| other.id != node.id);
    let others = others.map(|other| &other.client_advertise);
    let client = Client::builder().security(security).cluster(&config.cluster.name);
    let client = client.endpoint(&address).endpoints(others);
    let started = Started { id: node.id, address, client };
    Ok(Prepared { start, first_start, listeners, started })
}

/// The id of the cluster to join. `None` if the node is not new, or bootstraps a cluster itself.
async fn cluster_to_join(
    config: &quorate_config::Config,
    node: &quorate_config::Node,
    security: &Security,
) -> Result<Option<ClusterId>, Error> {
    let mut client = Client::builder().security(security.clone());
    let token = config.file(exposure::JOIN_TOKEN, node.id);
    if token.exists() {
        client = client.token_file(token);
    }
    let flags = start::flags(config, node, Launcher::Config);
    let mut answers = Answers::default();
    let mut addresses = config.cluster.join.clone();
    loop {
        match start::advance(config, node, &flags, &answers)? {
            Decision::Wait(PeerQuestion::ListedNodes) => {
                addresses = join::listed_cluster(config, node.id, &client).await;
                answers.is_cluster_running = Some(!addresses.is_empty());
            }
            Decision::Wait(PeerQuestion::ClusterToJoin) => {
                answers.cluster = Some(join::running_cluster(node.id, &addresses, &client).await?);
            }
            Decision::Join(cluster) => return Ok(Some(cluster)),
            _ => return Ok(None),
        }
    }
}

/// Replaces the wildcard address with loopback.
fn from_this_machine(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        // `[::]` can be bound although IPv6 is turned off.
        let has_ipv6 = address.is_ipv6() && UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
        let ip = if has_ipv6 { Ipv6Addr::LOCALHOST.into() } else { Ipv4Addr::LOCALHOST.into() };
        address.set_ip(ip);
    }
    address
}

async fn run(prepared: Prepared, layout: Layout, owner: &mut Owner) -> Result<(), Error> {
    let Prepared { start, first_start, listeners, started } = prepared;
    let probe = Probe::default();
    let Owner { started: report, questions, asks_to_stop } = owner;
    let serving = async {
        if layout == Layout::Alone {
            record_addresses(&probe).await;
        }
        let leaders = probe.leaders().expect("the actors start before this is polled");
        drop(report.send(Ok((started, leaders))));
        answer_all(&probe, questions).await;
    };
    let until_stop = async {
        tokio::select! {
            () = serving => {}
            _ = asks_to_stop.wait_for(|asks| *asks) => {}
        }
    };
    Ok(run::run(start, first_start, listeners, &probe, Box::pin(until_stop)).await?)
}

/// Records the node's current addresses in the list of members. Clients learn addresses from that
/// list, and an old port may belong to another node by now.
async fn record_addresses(probe: &Probe) {
    let deadline = Instant::now() + Duration::from_secs(10);
    let recorded = match await_ready(probe, Some(deadline)).await {
        Ok(()) => probe.record_addresses().await.map_err(|failure| failure.message),
        Err(error) => Err(error.to_string()),
    };
    if let Err(why) = recorded {
        log::warn!("node: the list of members may still have this node's earlier ports: {why}");
    }
}

fn await_unlocked(data_dir: &Path) {
    let deadline = Instant::now() + UNLOCK_WAIT;
    while locks::is_locked(data_dir) && Instant::now() < deadline {
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// The outcome of a node that ended without halting. If the owner still waits for the start, it
/// gets the error.
pub(crate) fn outcome(lived: &Result<(), Error>, owner: &Owner) -> Ended {
    let Err(error) = lived else { return Ended::Stopped };
    drop(owner.started.send(Err(error.clone())));
    Ended::Broken(error.to_string())
}
