//! Checks a running node's files with the same code as at startup.

use std::net::SocketAddr;

use quorate_actors::background::housekeeping::{NodeFiles, Notes, Reloaded};
use quorate_actors::events::event_log::{Earlier, Unsaved};
use quorate_actors::settings::Settings;
use quorate_config::{Config, Node, this_machine};
use quorate_core::file_consistency::StartupCheck;
use quorate_protocol::store::TokenRequest;
use quorate_protocol::types::Membership;
use quorate_server::run::listen_on;
use quorate_store::auth_recovery;
use quorate_store::data_dir::{DataDir, Wanted};
use quorate_store::open_file_check::OpenFileCheck;

use crate::start::{Launcher, decide_opened, require_disk};
use crate::{event_log_file, exposure, jwt, last_heard, tls};

/// Reads the configuration as the next start would, or returns the report of its errors.
pub type Reread = Box<dyn Fn() -> Result<Config, String> + Send + Sync>;

/// The files of one node.
pub(crate) struct Files {
    /// The configuration that the node runs with.
    pub(crate) config: Config,
    pub(crate) node: Node,
    pub(crate) launcher: Launcher,
    /// `None` if the configuration did not come from a file.
    pub(crate) reread: Option<Reread>,
    pub(crate) wanted: Wanted,
    pub(crate) incarnation: u64,
    pub(crate) presence: OpenFileCheck,
}

impl NodeFiles for Files {
    fn load_event_log(&self) -> Earlier {
        event_log_file::load(&self.node.data_dir)
    }

    fn save_event_log(&self, records: Unsaved) -> bool {
        let saved = event_log_file::save(&self.node.data_dir, &records);
        saved.inspect_err(|error| log::debug!("events: not saved: {error}")).unwrap_or(true)
    }

    fn load_notes(&self) -> Notes {
        last_heard::load(&self.node.data_dir)
    }

    fn save_notes(&self, notes: &Notes) -> bool {
        let saved = last_heard::save(&self.node.data_dir, notes);
        saved.inspect_err(|error| log::debug!("notes: not saved: {error}")).is_ok()
    }

    fn directory(&self) -> Result<(), String> {
        self.presence.check().map_err(|fault| fault.to_string())?;
        self.is_own_directory(&self.node, &self.wanted)
    }

    fn has_file(&self, path: &str) -> bool {
        self.node.data_dir.join(path).exists()
    }

    fn reload(&self, settings: &Settings, members: &Membership) -> Reloaded {
        let reread =
            self.reread.as_ref().map(|reread| reread().map_err(|report| first_error(&report)));
        let next = reread.as_ref().and_then(|read| read.as_ref().ok()).unwrap_or(&self.config);
        // Change the secret only if the file is valid and has one: a mistake in the file must not
        // open a running node to strangers.
        let has_new_secrets = matches!(reread, Some(Ok(_)))
            && next.secret.is_some()
            && settings.secrets.replace(next.secret.clone(), next.other_secret.clone());
        if has_new_secrets {
            log::info!("peer: new connections use the changed secret");
        }
        let loaded = settings.tls.as_ref();
        let taken = loaded.map_or(Ok(false), |tls| tls::reload(&self.config, &self.node, tls));
        let keys = settings.jwt.as_ref().map_or(Ok(()), |verifier| verifier.reload());
        let check = || {
            reread.iter().try_for_each(|read| read.as_ref().map(drop).map_err(String::clone))?;
            let node = next.node(self.node.id)?;
            self.compare(next, node, members)?;
            self.presence.check_access().map_err(|fault| fault.to_string())?;
            if next.secret.is_none()
                && settings.secrets.own().is_some()
                && members.members.len() > 1
            {
                return Err(
                    "cluster.secret_file was removed, but running nodes still require the secret"
                        .to_owned(),
                );
            }
            if next.jwt == self.config.jwt {
                keys?;
            } else {
                jwt::open(next, node).map_err(|error| error.to_string())?;
            }
            if next.tls != self.config.tls {
                return tls::judge_files(next, node);
            }
            taken.clone()?;
            loaded.map_or(Ok(()), |tls| tls::judge(next, node, tls))
        };
        let mut awaits_restart = self.config.keys_that_await_restart(next);
        if next.node(self.node.id) != self.config.node(self.node.id) {
            awaits_restart.push("[[node]]".to_owned());
        }
        Reloaded {
            awaits_restart,
            fault: check().err(),
            listed: next.nodes.iter().map(|node| node.id).collect(),
            has_changed: has_new_secrets || taken == Ok(true),
        }
    }

    fn has_host_name(&self) -> bool {
        [&self.node.peer, &self.node.client].iter().any(|it| it.parse::<SocketAddr>().is_err())
    }

    fn loopback_fault(&self, members: &Membership) -> Option<String> {
        let others = members.members.iter().filter(|member| member.id != self.node.id);
        let peers: Vec<&str> = others.map(|member| member.peer.as_str()).collect();
        this_machine::loopback_fault(&self.node, &peers)
    }

    fn take_request(&self) -> Option<(TokenRequest, u32)> {
        auth_recovery::take(&self.node.data_dir)
    }

    fn answer(&self, request: &TokenRequest, result: Result<(), String>) {
        if let Err(error) = auth_recovery::answer(&self.node.data_dir, request, result) {
            log::warn!("node: cannot answer `quorate auth recover`: {error}");
        }
    }
}

impl Files {
    fn is_own_directory(&self, node: &Node, wanted: &Wanted) -> Result<(), String> {
        let dir = node.data_dir.display();
        match DataDir::verify(&node.data_dir, wanted) {
            Ok(Some(incarnation)) if incarnation == self.incarnation => Ok(()),
            Ok(Some(_)) => Err(format!("{dir} is not the disk this node uses")),
            Ok(None) => Err(format!("{dir} has no identity.toml")),
            Err(error) if error.is_shortage() => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Checks that the next start would go on with the node's store. [`NodeFiles::directory`]
    /// reports a directory that the node cannot use even now.
    fn check_next_start(&self, next: &Config, node: &Node) -> Result<(), String> {
        let decided = decide_opened(next, node, self.launcher, StartupCheck::Start);
        match decided.ok().and_then(|(decision, files)| decision.obstacle(&files)) {
            Some(why) if self.is_own_directory(&self.node, &self.wanted).is_ok() => Err(why),
            _ => Ok(()),
        }
    }

    /// Checks the next start, and the settings that differ from those of the running node.
    fn compare(&self, next: &Config, node: &Node, members: &Membership) -> Result<(), String> {
        let running = &self.node;
        if node.data_dir != running.data_dir || next.cluster.name != self.config.cluster.name {
            let wanted = Wanted { cluster_name: next.cluster.name.clone(), ..self.wanted.clone() };
            let checked = self.is_own_directory(node, &wanted);
            checked.map_err(|why| format!("data_dir or cluster.name was changed, and {why}"))?;
        }
        self.check_next_start(next, node)?;
        require_disk(next, node, self.launcher).map_err(|error| error.to_string())?;
        let Config { cluster, tls, listen, secret, .. } = &self.config;
        let has_changed = (&next.cluster, &next.tls, &next.listen, &next.secret)
            != (cluster, tls, listen, secret);
        if has_changed || node != running {
            exposure::check(next, node, self.launcher).map_err(|error| error.to_string())?;
        }
        let own = [&running.client, &running.peer, &self.config.metrics.address];
        for address in [&node.client, &node.peer, &next.metrics.address] {
            if !address.is_empty() && !own.contains(&address) {
                can_listen(address, &own)?;
            }
        }
        if members.members.len() < 2 {
            return Ok(());
        }
        let modes = [next.tls.peer_mode(), self.config.tls.peer_mode()];
        if modes.contains(&"off") && modes.contains(&"require") {
            return Err(
                "to switch between off and require, tls.mode must first be accept on all nodes"
                    .to_owned(),
            );
        }
        let Node { id, peer_advertise, .. } = node;
        let is_moved = *peer_advertise != running.peer_advertise;
        if is_moved && members.member(*id).is_some_and(|member| member.peer != *peer_advertise) {
            return Err(format!(
                "the other members do not know its new address: run quorate member set {id} \
                 --peer {peer_advertise}"
            ));
        }
        Ok(())
    }
}

/// Checks that an address can be bound. If the node itself holds its port, only the host is tried.
fn can_listen(address: &str, own: &[&String]) -> Result<(), String> {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "0"));
    let is_held = own.iter().any(|it| it.rsplit_once(':').is_some_and(|(_, held)| held == port));
    let bound = listen_on(&format!("{host}:{}", if is_held { "0" } else { port }), &[]);
    bound.map(drop).map_err(|error| format!("it cannot listen on {address}: {error}"))
}

/// Shortens the report about a configuration to one line, without the text that it quotes.
fn first_error(report: &str) -> String {
    let mut errors = report.lines().filter_map(|line| line.strip_prefix("error: "));
    let error = errors.next().or(report.lines().next()).unwrap_or_default();
    format!("{}. Run quorate config check there", quorate_net::secrets::redact(error))
}
