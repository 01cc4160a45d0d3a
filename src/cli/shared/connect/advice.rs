//! Adds the next step to a failure to reach or enter the cluster.

use std::path::Path;

use quorate_tools::files::LOCAL_CONFIG;

use crate::cli::args::Common;
use crate::cli::shared::config_file::is_there;
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::tls_and_token;

/// Adds a hint if a failure is probably caused by a missing token, by wrong endpoints, or by nodes
/// that were not started.
#[must_use]
pub fn explained(common: &Common, failed: Failed) -> Failed {
    let hint = match failed.exit {
        exit::NOT_PERMITTED if !tls_and_token::has_token() && is_set("QUORATE_TOKEN") => Some(
            "QUORATE_TOKEN is not read: write the token to a file, and set QUORATE_TOKEN_FILE"
                .to_owned(),
        ),
        exit::UNREACHABLE => for_unreachable(common, &failed),
        _ => None,
    };
    let Some(hint) = hint else { return failed };
    Failed { message: format!("{}. {hint}", failed.message), ..failed }
}

fn for_unreachable(common: &Common, failed: &Failed) -> Option<String> {
    // A node with which TLS has failed is running.
    let is_silent = failed.is_unanswered && !quorate_net::tls::names_failure(&failed.message);
    if failed.code == "no_leader" && !is_silent {
        return suggest_doctor(&failed.message);
    }
    if !common.endpoints.is_empty() {
        return is_silent.then(|| check_addresses("--endpoints (or QUORATE_ENDPOINTS)"));
    }
    let file = common.config_file();
    if common.config.is_none() && !is_there(file) {
        let text = "There is no config.toml here, so 127.0.0.1:7101 to 7103 were tried: name others \
                    with --endpoints or QUORATE_ENDPOINTS, or begin with `quorate cluster`";
        return Some(text.to_owned());
    }
    // Nodes on other machines, and those of a service manager, are not started by hand.
    if is_silent && file == Path::new(LOCAL_CONFIG) && is_on_loopback(common) {
        let text = "If the nodes are not running, start them in another terminal: all with \
                    `quorate cluster`, or each with `quorate node --id ID`";
        return Some(text.to_owned());
    }
    is_silent.then(|| check_addresses(&file.to_string_lossy()))
}

/// Names the command, unless the node's own message has named it already.
fn suggest_doctor(printed: &str) -> Option<String> {
    const COMMAND: &str = "quorate doctor";
    (!printed.contains(COMMAND)).then(|| format!("For the next steps, run `{COMMAND}`"))
}

fn check_addresses(place: &str) -> String {
    format!("Check that the nodes run, and that {place} has their client addresses")
}

fn is_on_loopback(common: &Common) -> bool {
    super::endpoints(common).is_ok_and(|all| all.iter().all(|it| super::is_loopback(it)))
}

fn is_set(variable: &str) -> bool {
    std::env::var_os(variable).is_some()
}
