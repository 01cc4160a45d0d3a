//! Tells the hosts in the flags that this node was restored as a cluster of one, and serves. A host
//! that is restored in the same way later may not list this one, so it cannot ask.

use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use quorate_etcd::takeover::Caller;

use super::Context;
use super::peers::Peers;

/// Several calls fit into the time for which a restored member listens.
const PAUSE: Duration = Duration::from_millis(200);
/// How long an operator may take to restore the other hosts.
const CALLING_TIME: Duration = Duration::from_secs(3_600);

/// Each address has a thread, so that a silent host does not delay the calls to another.
pub(super) fn begin(context: &Context<'_>, name: &str, addresses: Vec<String>) {
    for address in addresses {
        // A call that claimed data would stop a node that has none and bootstraps a cluster there.
        let peers = Peers::new(context.config, &context.tls, true);
        let own = Caller { name: name.to_owned(), address: context.node.peer_advertise.clone() };
        spawn(move || {
            let began = Instant::now();
            while began.elapsed() < CALLING_TIME {
                peers.call(&address, &own);
                sleep(PAUSE);
            }
        });
    }
}
