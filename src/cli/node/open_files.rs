//! Fits the connection limits into the process's limit on open files. A node exits if it cannot
//! open its next log file, so clients must never use up all descriptors.

use quorate_actors::shared::settings::Queues;
use rustix::process::{Resource, getrlimit, setrlimit};

/// Descriptors reserved for files, peer connections and HTTP requests.
const RESERVED: usize = 160;
/// The part of the reserve for everything but accepted sockets. An idle node uses 35, the log and
/// sled open a few more, and each peer needs two outgoing connections.
const FILES: usize = 96;
/// The most sockets to accept, however high the system limit is.
const MAX_SOCKETS: usize = 1 << 20;
/// The number of client connections that is allowed however low the system limit is.
const MIN_CONNECTIONS: usize = 16;

/// Raises the limit on open files as far as possible, and lowers the limits in `queues` to fit.
pub(super) fn fit(queues: &mut Queues) {
    let allowed = raise();
    let most = allowed.saturating_sub(RESERVED).max(MIN_CONNECTIONS);
    queues.sockets = allowed.saturating_sub(FILES).clamp(2 * MIN_CONNECTIONS, MAX_SOCKETS);
    if queues.connections > most {
        log::warn!(
            "node: the system allows {allowed} open files, so {most} connections are accepted instead of {} \
             (limits.connections). To accept them all, raise the limit (ulimit -n) to {}",
            queues.connections,
            queues.connections + RESERVED
        );
        queues.connections = most;
    }
}

/// Raises the soft limit to the hard limit, and returns the limit now in effect.
fn raise() -> usize {
    let mut limit = getrlimit(Resource::Nofile);
    let raised = rustix::process::Rlimit { current: limit.maximum, ..limit };
    if setrlimit(Resource::Nofile, raised).is_ok() {
        limit = raised;
    }
    limit.current.and_then(|allowed| usize::try_from(allowed).ok()).unwrap_or(usize::MAX)
}
