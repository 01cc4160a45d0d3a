//! Chooses the node of the configuration that belongs to this machine.

use std::time::{Duration, Instant};

use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::stderr::say;
use crate::config::this_machine::{self, candidates};
use crate::config::{Config, Node};

const WAIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(250);

/// Like [`node`], but waits for a name or an address that a booting machine does not have yet.
pub(crate) fn wait_for_node(config: &Config) -> Result<&Node, Failed> {
    let deadline = Instant::now() + WAIT;
    if candidates(config).is_empty() {
        say(format_args!("quorate: {}. Waiting for up to {WAIT:?}", mismatch(config, "no node")));
    }
    while candidates(config).is_empty() {
        if Instant::now() >= deadline {
            // After this exit code, a service manager starts the program again.
            return Err(Failed::new(exit::UNREACHABLE, "address", mismatch(config, "no node")));
        }
        std::thread::sleep(PAUSE);
    }
    node(config)
}

/// The one node that has this machine's host name, or else one of its IP addresses.
pub(crate) fn node(config: &Config) -> Result<&Node, Failed> {
    match candidates(config)[..] {
        [node] => Ok(node),
        [] => Err(Failed::usage(mismatch(config, "no node"))),
        _ => Err(Failed::usage(mismatch(config, "more than one node"))),
    }
}

fn mismatch(config: &Config, count: &str) -> String {
    format!("{}\nchoose one with --id or QUORATE_NODE_ID", this_machine::mismatch(config, count))
}
