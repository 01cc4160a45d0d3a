//! Gives a node the store that etcd would start with, given the same flags and directory.
//!
//! [`decide`] says what is to be done. This module reads the files for it, and carries that out: a
//! takeover in [`driver`], `--force-new-cluster` in [`force_new_cluster`], and the question of a
//! node without data in [`empty_member`]. [`obstacles`] has what a takeover refuses.

mod announce;
mod driver;
mod empty_member;
pub(super) mod force_new_cluster;
mod new_store;
mod obstacles;
mod peers;
mod server;

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_actors::runtime::sockets::tls::Tls;
use quorate_backup::etcd_directory::{self, EtcdDirectory};
use quorate_config::{Config, Node};
use quorate_core::start::{
    Answers, Decision, EtcdFlags, EtcdLog, Files, Flags, Part, PeerQuestion, Step, decide,
};
use quorate_etcd::takeover::cluster_name;
use quorate_node::bootstrap::record_fenced;
use quorate_protocol::types::{Member, Membership, NodeId};
use quorate_store::data_dir::survey_unlocked;
use quorate_store::layout::FENCED;
use quorate_store::ownership::act_as_owner;
use quorate_store::replacing::Replacing;

pub use self::obstacles::Findings;
use self::peers::Peers;
use super::Purpose;
use super::addresses::{best_address, urls};
use super::bootstrap::Bootstrap;
use super::flag_set::FlagSet;
use super::translation::{Translation, data_dir};
use crate::offline::{refused_start, unusable};
use crate::{Cause, Error, Frontend};

/// The pause between two rounds of questions to the other members.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a member that refuses keeps answering, so that the others find the reason too.
const LINGER: Duration = Duration::from_secs(1);

/// What must happen before the node starts.
pub(super) enum Preparation {
    Nothing,
    CheckEmpty(Box<Files>, Flags),
    Force,
    IgnoreForce,
    TakeOver { found: Box<EtcdDirectory>, is_forced: bool },
}

/// The node that is about to start.
struct Context<'a> {
    frontend: &'a dyn Frontend,
    translation: &'a Translation,
    config: &'a Config,
    node: &'a Node,
    tls: Tls,
    peers: Peers,
}

impl Context<'_> {
    /// The membership with only this node, at the addresses in its flags.
    fn alone(&self, id: NodeId) -> Membership {
        Membership::of(vec![Member::voter(
            id,
            &self.node.peer_advertise,
            &self.node.client_advertise,
        )])
    }
}

impl Preparation {
    /// Reads the data directory. Only a start changes it, to finish what was begun there.
    pub(super) fn find(
        frontend: &dyn Frontend,
        flag_set: &FlagSet,
        purpose: Purpose,
    ) -> Result<Self, Error> {
        let dir = &data_dir(flag_set)?;
        match purpose {
            Purpose::Print => return Ok(Self::Nothing),
            Purpose::Check => {}
            Purpose::Start => {
                if let Some(text) = act_as_owner(dir) {
                    frontend.warn_at_start(&text);
                }
            }
        }
        let wal = flag_set.text("wal-dir").map(PathBuf::from);
        // No other member can know a port that the system chooses, or reach the default address.
        let is_reachable = urls(flag_set, "listen-peer-urls")?.iter().any(|url| !url.is_any_port());
        let forces = flag_set.is_on("force-new-cluster");
        let flags = Flags {
            node: None,
            joins: flag_set.text("initial-cluster-state") == Some("existing"),
            etcd: Some(EtcdFlags { forces, has_wal_dir: wal.is_some(), is_reachable }),
        };
        loop {
            let (decision, files, found) =
                decide_for(purpose, frontend, dir, wal.as_deref(), &flags)?;
            match (decision, found) {
                (Decision::Prepare(step), _) if purpose == Purpose::Start => {
                    prepare(frontend, dir, &step)?;
                }
                (Decision::Refuse(refusal), _) => return Err(refused_start(refusal)),
                (Decision::TakeOver { is_forced }, Some(found)) => {
                    return Ok(Self::TakeOver { found: found.into(), is_forced });
                }
                (Decision::Force, _) => return Ok(Self::Force),
                (Decision::Wait(PeerQuestion::MembersWithData), _) => {
                    return Ok(Self::CheckEmpty(files.into(), flags));
                }
                _ if forces && files.has_store() => return Ok(Self::IgnoreForce),
                // The rest is decided once the flags have been translated.
                _ => return Ok(Self::Nothing),
            }
        }
    }

    /// The bootstrap that overrides the flags, until the members have agreed on their ids.
    pub(super) fn bootstrap(&self) -> Option<Bootstrap> {
        let Self::TakeOver { found, .. } = self else { return None };
        let account = &found.account;
        let own = account.members.iter().find(|it| it.id == account.member);
        let address = own.and_then(|own| best_address(own.peers()));
        Some(Bootstrap { address, ..Bootstrap::new(cluster_name(account), NodeId(1)) })
    }

    /// Does instead of [`Self::run`] what can be done while etcd runs.
    pub(super) fn check(
        &self,
        translation: &Translation,
        config: &Config,
        clients: &[PathBuf],
    ) -> Findings {
        let found = match self {
            Self::TakeOver { found, is_forced } => Some((&**found, *is_forced)),
            Self::Nothing | Self::CheckEmpty(..) | Self::Force | Self::IgnoreForce => None,
        };
        obstacles::predict(translation, config, found, clients)
    }

    /// Returns whether the directory may now belong to another cluster.
    pub(super) fn run(
        self,
        frontend: &dyn Frontend,
        translation: &Translation,
        config: &Config,
    ) -> Result<bool, Error> {
        let context = |is_empty| {
            let node = &config.nodes[0];
            let tls = quorate_node::tls::keyrings(config, node)?;
            let peers = Peers::new(config, &tls, is_empty);
            Ok::<_, Error>(Context { frontend, translation, config, node, tls, peers })
        };
        match self {
            Self::Nothing => Ok(false),
            Self::CheckEmpty(files, flags) => {
                let context = context(true)?;
                let member_with_data = Some(empty_member::member_with_data(&context)?);
                match decide(&files, &flags, &Answers { member_with_data, ..Answers::default() }) {
                    Decision::Prepare(step) => {
                        prepare(frontend, &context.node.data_dir, &step).map(|()| false)
                    }
                    _ => Ok(false),
                }
            }
            Self::IgnoreForce => {
                log::warn!(
                    "flags: --force-new-cluster is ignored, because the last start had it too. To \
                     use it again, start once without it"
                );
                Ok(false)
            }
            Self::Force => force_new_cluster::force(&context(false)?).map(|()| true),
            Self::TakeOver { found, is_forced } => {
                obstacles::check_start(config, &found, is_forced)?;
                driver::take_over(&context(false)?, &found, is_forced).map(|()| true)
            }
        }
    }
}

/// Decides, and reads etcd's files if the decision needs them. `wal` is `--wal-dir`.
///
/// # Errors
/// If the files cannot be read.
pub fn read_and_decide(
    frontend: &dyn Frontend,
    dir: &Path,
    wal: Option<&Path>,
    flags: &Flags,
) -> Result<(Decision, Files, Option<EtcdDirectory>), Error> {
    decide_for(Purpose::Start, frontend, dir, wal, flags)
}

fn decide_for(
    purpose: Purpose,
    frontend: &dyn Frontend,
    dir: &Path,
    wal: Option<&Path>,
    flags: &Flags,
) -> Result<(Decision, Files, Option<EtcdDirectory>), Error> {
    let wal = wal.map_or_else(|| dir.join("member/wal"), Path::to_owned);
    let mut files = survey_unlocked(dir).map_err(|error| unusable(&error))?;
    let mut logs = Vec::new();
    let mut found = None;
    loop {
        match decide(&files, flags, &Answers::default()) {
            Decision::Read(Part::EtcdLog) => {
                logs = etcd_directory::files(&wal, "wal")?;
                let first_file = logs.first().map(|file| file.display().to_string());
                files.etcd_log = Some(EtcdLog { path: wal.display().to_string(), first_file });
            }
            Decision::Read(Part::EtcdDatabase) => {
                let etcd = found.insert(match purpose {
                    Purpose::Start => EtcdDirectory::read(frontend, dir, &logs)?,
                    Purpose::Check | Purpose::Print => {
                        EtcdDirectory::read_running(frontend, dir, &wal)?
                    }
                });
                files.is_restored_by_etcd = Some(etcd.account.is_restored);
            }
            decision => return Ok((decision, files, found)),
        }
    }
}

fn prepare(frontend: &dyn Frontend, dir: &Path, step: &Step) -> Result<(), Error> {
    let failed = |error| unusable(&error);
    match step {
        Step::FinishSwitch => {
            Replacing::lock(dir).and_then(Replacing::switch).map(drop).map_err(failed)
        }
        Step::SetDataAside => {
            let kept = Replacing::lock(dir).and_then(Replacing::reset).map_err(failed)?;
            let text = format!(
                "{}/member was removed, so this member starts without data, as etcd would. Its data \
                 directory is kept as {}",
                dir.display(),
                kept.display()
            );
            frontend.warn_at_start(&text);
            Ok(())
        }
        Step::RecordFenced(why) => {
            let recorded = Replacing::lock(dir).map(|_lock| record_fenced(dir, why));
            Err(wrong_directory(recorded.unwrap_or_else(|error| format!("{why}. Also, {error}"))))
        }
        Step::ForgetFenced => std::fs::remove_file(dir.join(FENCED))
            .map_err(|error| Error::file(&dir.to_string_lossy(), &error)),
        Step::Discard => unreachable!("only a node with a configuration discards its first start"),
    }
}

fn not_changed(why: &str) -> Error {
    wrong_directory(format!("{why}. No data was changed"))
}

fn wrong_directory(text: String) -> Error {
    Error::new(Cause::WrongDataDir, text)
}
