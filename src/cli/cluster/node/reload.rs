//! Reads the configuration again: on SIGHUP, which reloads the log settings and the certificates,
//! and for the node's checks of itself. A failed reload keeps what is in use.

use std::io;

use quorate_actors::runtime::sockets::tls::Tls;
use quorate_node::file_checks::Reread;
use quorate_protocol::types::NodeId;
use signal_hook::consts::{SIGHUP, SIGUSR1};
use signal_hook::iterator::Signals;

use super::logging::NodeLog;
use crate::cli::args::Common;
use crate::cli::shared::config_file::load_for;
use crate::config::Config;

/// The signals that ask for a reload. Some log rotators send SIGUSR1 instead of SIGHUP.
pub(in crate::cli::cluster) struct Reloads(Signals);

impl Reloads {
    /// Installs the handlers. A signal that arrives before [`Self::serve`] is handled once that
    /// runs.
    pub(super) fn listen() -> io::Result<Self> {
        Signals::new([SIGHUP, SIGUSR1]).map(Self)
    }

    /// Starts the thread that reloads.
    pub(super) fn serve(
        mut self,
        common: Common,
        config: Config,
        id: NodeId,
        log: NodeLog,
        tls: Tls,
    ) -> io::Result<()> {
        let serve = move || {
            for _ in self.0.forever() {
                reload_log(&common, id, &log);
                reload_certificates(&config, id, &tls);
            }
        };
        std::thread::Builder::new().name("sighup".into()).spawn(serve).map(drop)
    }
}

fn reload_log(common: &Common, id: NodeId, log: &NodeLog) {
    if is_pipe(common) {
        log::warn!("reload: the log level is unchanged: the configuration is not a regular file");
        return;
    }
    match load_for(common, Some(id)) {
        Ok((config, _)) => {
            log.configure(&config, common.verbose);
            let level = log::max_level().as_str().to_ascii_lowercase();
            log::info!("reload: the log level is {level}; other settings need a restart");
        }
        Err(failed) => log::error!("reload: the log level is unchanged: {failed}"),
    }
}

fn reload_certificates(config: &Config, id: NodeId, tls: &Tls) {
    let (Some(tls), Ok(node)) = (tls, config.node(id)) else { return };
    for (purpose, taken) in quorate_node::tls::refresh(config, node, tls) {
        match taken {
            Ok(_) => log::info!("reload: the {purpose} certificate is up to date"),
            Err(why) => log::error!("reload: the old {purpose} certificate stays in use: {why}"),
        }
    }
}

/// Returns a function that loads the configuration as the next start would. `None` if the
/// configuration is a pipe, which cannot be read twice.
pub(super) fn reread(common: &Common, id: NodeId) -> Option<Reread> {
    let common = Some(common.clone()).filter(|common| !is_pipe(common))?;
    Some(Box::new(move || {
        load_for(&common, Some(id)).map(|(config, _)| config).map_err(|failed| failed.message)
    }))
}

/// Reading a pipe again could block forever.
fn is_pipe(common: &Common) -> bool {
    common.config_file().metadata().is_ok_and(|file| !file.is_file())
}
