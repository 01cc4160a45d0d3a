//! Reloads the log settings and the certificates on SIGHUP. A failed reload keeps what is in use.

use std::io;

use quorate_actors::sockets::tls::Tls;
use quorate_core::types::NodeId;
use signal_hook::consts::{SIGHUP, SIGUSR1};
use signal_hook::iterator::Signals;

use super::logging::NodeLog;
use crate::cli::args::Common;
use crate::cli::config_file::load_for;

/// The signals that ask for a reload. Some log rotators send SIGUSR1 instead of SIGHUP.
pub(super) struct Reloads(Signals);

impl Reloads {
    /// Installs the handlers. A signal that arrives before [`Self::serve`] waits for it.
    pub(super) fn listen() -> io::Result<Self> {
        Signals::new([SIGHUP, SIGUSR1]).map(Self)
    }

    /// Starts the thread that reloads.
    pub(super) fn serve(
        mut self,
        common: Common,
        id: NodeId,
        log: NodeLog,
        tls: Tls,
    ) -> io::Result<()> {
        let serve = move || {
            for _ in self.0.forever() {
                reload_log(&common, id, &log);
                reload_certificates(&tls);
            }
        };
        std::thread::Builder::new().name("reload".into()).spawn(serve).map(drop)
    }
}

fn reload_log(common: &Common, id: NodeId, log: &NodeLog) {
    // Reading a pipe again could block forever.
    if common.config_file().metadata().is_ok_and(|file| !file.is_file()) {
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

fn reload_certificates(tls: &Tls) {
    let Some(tls) = tls else { return };
    for (purpose, keyring) in [("client", &tls.clients), ("peer", &tls.peers)] {
        match keyring.refresh() {
            Ok(_) => log::info!("reload: the {purpose} certificate is up to date"),
            Err(why) => log::error!("reload: the old {purpose} certificate stays in use: {why}"),
        }
    }
}
