//! Gives a node the store that etcd would start with, given the same flags and directory.
//!
//! | the directory has | what happens |
//! |---|---|
//! | etcd's files | the members take them over: [`agreement`] |
//! | a node's files, and the flags have `--force-new-cluster` | [`forcing`] |
//! | a node's files, but `member` was removed | they are moved away |
//! | nothing | [`empty`] |

mod agreement;
mod choice;
mod empty;
pub(super) mod forcing;
mod lobby;
mod new_store;
mod peers;
mod restored;
mod roster;

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_actors::sockets::tls::Tls;
use quorate_backup::etcd_directory::{DATABASE, EtcdDirectory, files};
use quorate_node::founding::{outlived_file, refuse_outlived};
use quorate_protocol::types::{Member, Membership, NodeId};

use self::peers::Peers;
use super::addresses::urls;
use super::given::Given;
use super::members::Place;
use super::translation::{Translation, data_dir};
use crate::cli::args::Common;
use crate::cli::cluster::node::late;
use crate::cli::repair::doctor::unusable;
use crate::cli::shared::output::{Failed, exit, warn};
use crate::config::{Config, Node};
use crate::store::data_dir::{DataDir, FORCE_FLAG_SEEN, refuse_unfinished};
use crate::store::marker;
use crate::store::replacing::{self, Replacing};

/// The pause between two rounds of questions to the other members.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a member that refuses keeps answering, so that the others find the reason too.
const LINGER: Duration = Duration::from_secs(1);

/// What must happen before the node starts.
pub(super) enum Work {
    Nothing,
    CheckEmpty,
    Force,
    TakeOver { found: Box<EtcdDirectory>, is_forced: bool },
}

/// The node that is about to start.
struct Site<'a> {
    common: &'a Common,
    translation: &'a Translation,
    config: &'a Config,
    node: &'a Node,
    tls: Tls,
    peers: Peers,
}

impl Site<'_> {
    /// The membership with only this node, at the addresses in its flags.
    fn alone(&self, id: NodeId) -> Membership {
        Membership::of(vec![Member::voter(
            id,
            &self.node.peer_advertise,
            &self.node.client_advertise,
        )])
    }
}

impl Work {
    /// Reads the data directory. It changes it only to finish what was begun there.
    pub(super) fn find(common: &Common, given: &Given) -> Result<Self, Failed> {
        let dir = &data_dir(given)?;
        let is_forced = given.is_on("force-new-cluster");
        if has_etcds_files(dir)? {
            let is_forced = is_forced && !dir.join(FORCE_FLAG_SEEN).exists();
            return Ok(Self::TakeOver { found: read(common, given, dir)?.into(), is_forced });
        }
        // Otherwise a member that once joined would first try to join again.
        refuse_unfinished(dir).map_err(|error| unusable(&error))?;
        let joins = given.text("initial-cluster-state") == Some("existing");
        if joins && DataDir::is_new(dir) {
            drop(std::fs::remove_file(outlived_file(dir)));
        }
        refuse_outlived(dir)?;
        if Place::stored(dir)?.is_some() {
            return Ok(if is_forced { Self::Force } else { Self::Nothing });
        }
        if let Some(wal) = given.text("wal-dir")
            && let Some(file) = files(Path::new(wal), "wal")?.first()
        {
            return Err(not_changed(&format!(
                "{} is a log of etcd, but the data directory is empty. Check --data-dir, or empty --wal-dir",
                file.display()
            )));
        }
        // No other member can know a port that the system chooses, or reach the default address.
        let has_port = urls(given, "listen-peer-urls")?.iter().any(|url| !url.is_any_port());
        Ok(if has_port && !joins { Self::CheckEmpty } else { Self::Nothing })
    }

    /// The place that overrides the flags, until the members have agreed on their ids.
    pub(super) fn place(&self) -> Option<Place> {
        let Self::TakeOver { found, .. } = self else { return None };
        let account = &found.account;
        let own = account.members.iter().find(|it| it.id == account.member);
        let address = own.and_then(|own| roster::address(own).ok());
        Some(Place { address, ..Place::new(roster::cluster_name(account), NodeId(1)) })
    }

    /// Returns whether the directory may now belong to another cluster.
    pub(super) fn run(
        self,
        common: &Common,
        translation: &Translation,
        config: &Config,
    ) -> Result<bool, Failed> {
        let site = |is_empty| {
            let node = &config.nodes[0];
            late::wait(node)?;
            let tls = quorate_node::tls::keyrings(config, node)?;
            let peers = Peers::new(config, &tls, is_empty);
            Ok::<_, Failed>(Site { common, translation, config, node, tls, peers })
        };
        match self {
            Self::Nothing => Ok(false),
            Self::CheckEmpty => empty::check(&site(true)?).map(|()| false),
            Self::Force => forcing::force(&site(false)?).map(|()| true),
            Self::TakeOver { found, is_forced } => {
                agreement::take_over(&site(false)?, &found, is_forced).map(|()| true)
            }
        }
    }
}

fn has_etcds_files(dir: &Path) -> Result<bool, Failed> {
    let name = dir.display();
    if replacing::is_unfinished(dir) {
        Replacing::lock(dir).and_then(Replacing::switch).map_err(|error| unusable(&error))?;
    }
    match marker::find(dir).map_err(|error| unusable(&error))? {
        marker::Member::Etcd => Ok(true),
        marker::Member::Usual => Ok(false),
        marker::Member::Removed => {
            let kept =
                Replacing::lock(dir).and_then(Replacing::reset).map_err(|it| unusable(&it))?;
            let text = format!(
                "{name}/member was removed, so this member starts without data, as etcd would. Its \
                 data directory is kept as {}",
                kept.display()
            );
            warn(false, &text);
            Ok(false)
        }
        marker::Member::Foreign => Err(not_changed(&format!(
            "{name}/member belongs to another data directory, and holds no data: Quorate's data is \
             in the files beside it. Put that whole directory back; it may be {name}/replaced-N"
        ))),
    }
}

fn read(common: &Common, given: &Given, dir: &Path) -> Result<EtcdDirectory, Failed> {
    let name = dir.display();
    let wal = given.text("wal-dir").map_or_else(|| dir.join("member/wal"), PathBuf::from);
    let logs = files(&wal, "wal")?;
    if logs.is_empty() {
        return Err(not_changed(&format!(
            "etcd's log is not in {}, so its database may lack writes. Check --wal-dir. If the log is \
             lost, restore {name}/{DATABASE} with `etcdutl snapshot restore --skip-hash-check`",
            wal.display()
        )));
    }
    let found = EtcdDirectory::read(common, dir, &logs)?;
    if Place::stored(dir)?.is_some() && !found.account.is_restored {
        return Err(not_changed(&format!(
            "{name} has a store of Quorate, and etcd has run in {name}/member. To keep etcd's store, \
             move `identity.toml` away. To keep Quorate's, move `member` and `in-place-of-etcd` away"
        )));
    }
    Ok(found)
}

fn not_changed(why: &str) -> Failed {
    wrong_directory(format!("{why}. No data was changed"))
}

fn wrong_directory(text: String) -> Failed {
    Failed::new(exit::WRONG_DATA_DIRECTORY, "data_directory", text)
}
