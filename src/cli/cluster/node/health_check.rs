//! `node --check`: the health check of a container, whose image has no other program.

use std::time::Duration;

use quorate_client::http::refusal::plain;
use quorate_protocol::types::NodeId;

use crate::cli::args::Common;
use crate::cli::shared::config_file::load;
use crate::cli::shared::connect::http_get;
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::{this_machine, tls_and_token};

/// Asks this machine's node for `/healthz`. Every failure has exit code 1, as engines expect.
pub(super) fn check(common: &Common, id: Option<u64>) -> Result<(), Failed> {
    let ask = || {
        let config = load(common)?;
        let node = match (id, &config.nodes[..]) {
            (Some(id), _) => config.node(NodeId(id)).map_err(Failed::usage)?,
            (None, [only]) => only,
            (None, _) => this_machine::node(&config)?,
        };
        tls_and_token::prepare(common)?;
        let timeout = Duration::from_millis(common.timeout_ms);
        let request =
            http_get(&node.client_advertise, "/healthz").config().timeout_global(Some(timeout));
        request.build().call().map(drop).map_err(|error| {
            let text = format!("node {} at {}: {}", node.id, node.client_advertise, plain(&error));
            Failed::new(exit::NO, "unreachable", text)
        })
    };
    ask().map_err(|failed| Failed { exit: exit::NO, ..failed })
}
