//! Carries out what the state machine of a [`Takeover`] decides.

use std::fs::File;
use std::io;
use std::path::Path;
use std::thread::sleep;
use std::time::Instant;

use quorate_actors::node_status::level_exchange::draw;
use quorate_backup::etcd_directory::{DATABASE, EtcdDirectory};
use quorate_backup::verified_source::Verified;
use quorate_config::Config;
use quorate_etcd::takeover::{Action, Conversion, Input, Report, Start, Takeover, cluster_name};
use quorate_protocol::types::Moment;
use quorate_store::replacing::Replacing;

use super::new_store::NewStore;
use super::server::TakeoverServer;
use super::{Context, LINGER, PAUSE, announce, not_changed, obstacles};
use crate::Error;
use crate::etcd_launcher::addresses::best_address;
use crate::etcd_launcher::translation::Translation;
use crate::offline::unusable;

struct Driver<'a> {
    context: &'a Context<'a>,
    found: &'a EtcdDirectory,
    takeover: Takeover,
    replacing: Replacing,
    server: TakeoverServer,
    /// The last reason to wait that was logged.
    logged: String,
}

/// Takes over etcd's directory together with the other members.
pub(super) fn take_over(
    context: &Context<'_>,
    found: &EtcdDirectory,
    is_forced: bool,
) -> Result<(), Error> {
    let replacing = Replacing::lock(&context.node.data_dir).map_err(|error| unusable(&error))?;
    let start = Start {
        prepared: replacing.prepared().and_then(|note| serde_json::from_str(&note).ok()),
        ..start(context.translation, context.config, found, is_forced)
    };
    let takeover = Takeover::new(start).map_err(|why| not_changed(&why))?;
    let server = TakeoverServer::open_to_clients(context, takeover.addresses(), takeover.stage())?;
    let mut driver = Driver { context, found, takeover, replacing, server, logged: String::new() };
    let addresses = driver.run().inspect_err(|_| driver.linger())?;
    announce::begin(context, &cluster_name(&found.account), addresses);
    let kept = driver.replacing.switch().map_err(|error| unusable(&error))?;
    log::info!("takeover: done. etcd's files are kept in {}", kept.display());
    Ok(())
}

/// What a member knows at its first attempt.
pub(super) fn start(
    translation: &Translation,
    config: &Config,
    found: &EtcdDirectory,
    is_forced: bool,
) -> Start {
    let history_bytes = config.storage.history_bytes;
    let EtcdDirectory { keys_hash, hash, .. } = *found;
    let salt = if found.account.is_restored { draw() } else { 0 };
    Start {
        own: Report { account: found.account.clone(), keys_hash, hash, history_bytes, salt },
        prepared: None,
        is_forced,
        address: config.nodes[0].peer_advertise.clone(),
        listed: translation.named.clone(),
        address_of: best_address,
    }
}

impl Driver<'_> {
    /// Returns when this member may switch, with the addresses that it must call.
    fn run(&mut self) -> Result<Vec<String>, Error> {
        let began = Instant::now();
        let mut input = Input::Ready;
        loop {
            let action = self.takeover.step(Moment(0) + began.elapsed(), input);
            self.server.show(self.takeover.stage());
            input = match action {
                Action::Ask(addresses) => {
                    let stages = self.context.peers.stages(&addresses);
                    Input::Answered { stages, caller: self.server.restored_caller() }
                }
                Action::Prepare(conversion) => self.prepare(*conversion)?,
                Action::Record(prepared) => {
                    let note = serde_json::json!(prepared).to_string();
                    self.replacing.set_prepared(&note).map_err(|error| unusable(&error))?;
                    Input::Ready
                }
                Action::Wait(wait) => {
                    self.wait(wait.to_string());
                    Input::Ready
                }
                Action::Switch { calls } => return Ok(calls),
                Action::Refuse(why) => return Err(not_changed(&why)),
            };
        }
    }

    fn wait(&mut self, why: String) {
        self.report(&why);
        if why != self.logged {
            log::warn!("takeover: {why}. So far, etcd can start here again");
            self.logged = why;
        }
        sleep(PAUSE);
    }

    /// Tells `quorate status` and `systemctl status` what this member is doing.
    fn report(&self, text: &str) {
        if self.server.explain(text) {
            self.context.frontend.set_service_status(text);
        }
    }

    fn linger(&self) {
        if !self.takeover.addresses().is_empty() {
            sleep(LINGER);
        }
    }

    fn prepare(&self, conversion: Conversion) -> Result<Input, Error> {
        let Context { frontend, config, node, peers, .. } = self.context;
        let Conversion { source, holder, members, id, salt, former } = conversion;
        let Report { account, history_bytes, hash, .. } = source;
        let text = format!("converting etcd's database at revision {}", account.revision);
        log::info!("takeover: {text}");
        self.report(&text);
        if self.found.account.is_restored && !account.is_restored {
            log::warn!(
                "takeover: only a minority was restored, so the other members' data is used"
            );
        }
        let dir = &node.data_dir;
        let path = dir.join(DATABASE);
        let (backup, state) = match &holder {
            None => {
                let file = File::open(&path).map_err(|it| Error::file(DATABASE, &it))?;
                Verified::of_etcds(*frontend, &path, (Some(file), io::empty()), dir, history_bytes)?
            }
            Some(at) => {
                let copied = peers.database(at).and_then(|from| {
                    Verified::of_etcds(*frontend, Path::new(at), (None, from), dir, history_bytes)
                        .map_err(|error| error.message)
                });
                match copied {
                    Ok(copy) => copy,
                    Err(why) => {
                        let why = format!("cannot copy the database of {at}: {why}");
                        return Ok(Input::NotCopied(why));
                    }
                }
            }
        };
        let Some(snapshot) = backup.of_etcd().filter(|it| it.hash() == hash) else {
            return Ok(Input::NotCopied("the chosen database has changed".to_owned()));
        };
        obstacles::check_data(config, &snapshot.demands(&state))?;
        let members = if members.members.len() == 1 { self.context.alone(id) } else { members };
        let store = NewStore {
            name: cluster_name(&account),
            id,
            backup,
            state: state.continued(members),
            history_bytes: Some(history_bytes),
            salt,
            former,
        };
        store.write(self.context, &self.replacing).map(Input::Written)
    }
}
