//! Says how to start a node. A node that systemd runs must not be started by hand: it would run
//! beside its service, and end with the operator's login.

use std::fmt::Display;
use std::path::Path;

use crate::cli::args::Common;
use crate::cli::shared::config_file::SYSTEM_CONFIG;
use crate::cli::shared::connect::is_loopback;

const START_SERVICE: &str = "systemctl start quorate";
/// Where an operator or a package puts the unit.
const UNITS: [&str; 3] = [
    "/etc/systemd/system/quorate.service",
    "/usr/lib/systemd/system/quorate.service",
    "/lib/systemd/system/quorate.service",
];

/// The command that starts the node with this client address.
pub(crate) fn start_command(common: &Common, id: impl Display, address: &str) -> String {
    command(is_service(common, address), &format!("quorate node --id {id}"), START_SERVICE)
}

/// Like [`start_command`], for an empty node that joins the members at these client addresses.
pub(crate) fn join_command(common: &Common, id: impl Display, address: &str, join: &str) -> String {
    let service = format!("set cluster.join, and {START_SERVICE}");
    if is_service(common, address) {
        return service;
    }
    // Scripts run the rest of the line.
    format!("quorate node --id {id} --join {join}\nAs a service: {service}")
}

/// Without a sign of the service both ways are named, since the node may be on another machine.
fn command(is_service: bool, by_hand: &str, service: &str) -> String {
    if is_service { service.to_owned() } else { format!("{by_hand} or, as a service, {service}") }
}

/// A cluster on loopback with a configuration of its own is a trial beside the installed one.
fn is_service(common: &Common, address: &str) -> bool {
    let is_trial = is_loopback(address) && common.config_file() != Path::new(SYSTEM_CONFIG);
    !is_trial && UNITS.iter().any(|unit| Path::new(unit).exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_service_is_always_named_and_alone_if_it_is_installed() {
        assert_eq!(command(true, "quorate node", START_SERVICE), "systemctl start quorate");
        assert_eq!(
            command(false, "quorate node", START_SERVICE),
            "quorate node or, as a service, systemctl start quorate"
        );
    }
}
