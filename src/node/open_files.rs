//! Fits the connection limits into the process's limit on open files. A node halts if it cannot
//! open its next log file, so clients must never use up all descriptors.

use quorate_actors::settings::{PROBE_CONNECTIONS, Settings};
use rustix::process::{Resource, getrlimit};

/// Descriptors reserved for files, peer connections and HTTP requests.
const RESERVED: usize = 160;
/// The part of the reserve for everything but accepted sockets. An idle node uses 50, the log and
/// sled open a few more, and each peer needs two outgoing connections.
const FILES: usize = 96;
/// What each further client thread needs: its runtime, and its connections to leaders.
const PER_THREAD: usize = 6;
/// The most sockets to accept, however high the system limit is.
const MAX_SOCKETS: usize = 1 << 20;
/// The number of client connections that is allowed however low the system limit is.
const MIN_CONNECTIONS: usize = 16;

/// Most nodes need no more connections than this.
const ENOUGH: usize = 2_000;

/// How many of the process's descriptors a node may use.
#[derive(Clone, Copy, Debug)]
pub enum Share {
    /// The process is only this node.
    All,
    /// The other half is left to the program around the node.
    Half,
}

impl Share {
    fn divisor(self) -> usize {
        match self {
            Self::All => 1,
            Self::Half => 2,
        }
    }
}

/// Lowers the limits in `settings`, so that the node stays within its share of the descriptors.
/// Warns if this allows fewer connections than the operator has chosen or, by default, fewer than
/// [`ENOUGH`].
pub(crate) fn fit(settings: &mut Settings, is_chosen: bool, share: Share) {
    let limit = limit();
    let of_probes =
        if settings.web.probe_addresses.is_empty() { 0 } else { PER_THREAD + PROBE_CONNECTIONS };
    let of_threads = PER_THREAD * (settings.client_threads - 1) + of_probes;
    let queues = &mut settings.queues;
    let allowed = (limit / share.divisor()).saturating_sub(of_threads);
    let most = allowed.saturating_sub(RESERVED).max(MIN_CONNECTIONS);
    queues.sockets = allowed.saturating_sub(FILES).clamp(2 * MIN_CONNECTIONS, MAX_SOCKETS);
    let wanted = if is_chosen { queues.connections } else { queues.connections.min(ENOUGH) };
    if wanted > most {
        log::warn!(
            "node: the system allows {limit} open files, so {most} connections are accepted instead of {wanted} \
             (limits.connections). To accept them all, raise the limit (ulimit -n) to {}",
            (wanted + RESERVED + of_threads) * share.divisor()
        );
    }
    queues.connections = queues.connections.min(most);
}

fn limit() -> usize {
    let limit = getrlimit(Resource::Nofile);
    limit.current.and_then(|allowed| usize::try_from(allowed).ok()).unwrap_or(usize::MAX)
}
