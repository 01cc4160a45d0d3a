//! Takes over etcd's directory together with the other members.
//!
//! Each member reports what it has, copies the [chosen](super::choice) database, and prepares a store
//! from it. The new cluster's id is a hash of that store. **A member switches only when all have
//! prepared the same id, or when a member already runs with that id.** Until then etcd can start.
//!
//! If etcd runs again after one member has switched, it needs a majority, whose logs then grow. Those
//! members discard what they had prepared, so the member that has switched never gets a quorum.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use quorate_actors::board::levels::draw;
use quorate_backup::etcd_directory::{DATABASE, EtcdDirectory};
use quorate_backup::verified::Verified;
use quorate_etcd::file::StoredMember;
use quorate_node::settings::quota_bytes;
use quorate_protocol::types::{ClusterId, Position};
use serde::{Deserialize, Serialize};

use super::choice::{Choice, Report, choose, needed, newest};
use super::lobby::Lobby;
use super::new_store::NewStore;
use super::peers::Stage;
use super::restored::{awaiting, refuse_twins, salted};
use super::roster::{address, cluster_name, former_id, membership_of};
use super::{LINGER, PAUSE, Site, forcing, not_changed};
use crate::cli::cluster::node::systemd;
use crate::cli::repair::backup::fits::check_fits;
use crate::cli::repair::doctor::unusable;
use crate::cli::shared::output::Failed;
use crate::store::replacing::Replacing;

/// How long a majority of restored members waits for the others.
const MAJORITY_WAIT: Duration = Duration::from_secs(5);

/// Describes a prepared store.
#[derive(Serialize, Deserialize)]
struct Prepared {
    cluster: ClusterId,
    source: Report,
    /// What this member's directory held.
    own: (u64, Position, Option<u64>),
    is_forced: bool,
}

struct Takeover<'a> {
    site: &'a Site<'a>,
    own: Report,
    is_forced: bool,
    replacing: Replacing,
    lobby: Lobby,
    /// The peer addresses to ask. A member that lags learns of new members from the others.
    others: BTreeSet<String>,
    prepared: Option<Prepared>,
    majority_since: Option<Instant>,
}

pub(super) fn take_over(
    site: &Site<'_>,
    found: &EtcdDirectory,
    is_forced: bool,
) -> Result<(), Failed> {
    let history_bytes = site.config.storage.history_bytes;
    let EtcdDirectory { keys_hash, hash, .. } = *found;
    let salt = if found.account.is_restored { draw() } else { 0 };
    let mut own = Report { account: found.account.clone(), keys_hash, hash, history_bytes, salt };
    let mut others = others_in(&own, own.account.member)?;
    let lobby = Lobby::open(site, others.iter().cloned().collect(), waiting(&own, None))?;
    if own.account.is_restored && others.is_empty() {
        refuse_twins(site, &own.account)?;
    }
    if is_forced {
        let (members, id) = membership_of(&own.account, own.account.member)?;
        forcing::check(site, &lobby, former_id(&own.account), &members, id)?;
        let id = own.account.member;
        own.account.members.retain(|it| it.id == id);
        own.account.members.iter_mut().for_each(|it| it.is_learner = false);
        others.clear();
    }
    let replacing = Replacing::lock(&site.node.data_dir).map_err(|error| unusable(&error))?;
    let prepared = replacing.prepared().and_then(|note| serde_json::from_str(&note).ok());
    let prepared =
        prepared.filter(|it: &Prepared| it.own == held(&own) && it.is_forced == is_forced);
    Takeover { site, own, is_forced, replacing, lobby, others, prepared, majority_since: None }
        .run()
}

/// Changes when etcd has run with a quorum, or another snapshot was restored.
fn held(own: &Report) -> (u64, Position, Option<u64>) {
    (own.account.cluster, own.account.last, own.account.is_restored.then_some(own.hash))
}

fn others_in(report: &Report, own: u64) -> Result<BTreeSet<String>, Failed> {
    needed(&report.account).filter(|it| it.id != own).map(address).collect()
}

fn waiting(own: &Report, prepared: Option<ClusterId>) -> Stage {
    Stage::Waiting { report: own.clone().into(), prepared }
}

impl Takeover<'_> {
    fn run(mut self) -> Result<(), Failed> {
        let mut logged = String::new();
        while let Some(obstacle) = self.advance().inspect_err(|_| self.linger())? {
            if obstacle != logged {
                log::warn!("takeover: {obstacle}. So far, etcd can start here again");
                systemd::status(&obstacle);
                logged = obstacle;
            }
            sleep(PAUSE);
        }
        let kept = self.replacing.switch().map_err(|error| unusable(&error))?;
        log::info!("takeover: done. etcd's files are kept in {}", kept.display());
        Ok(())
    }

    fn linger(&self) {
        if !self.others.is_empty() {
            sleep(LINGER);
        }
    }

    /// Returns what this member waits for, or `None` if it may switch.
    fn advance(&mut self) -> Result<Option<String>, Failed> {
        self.publish();
        let stages = self.site.peers.stages(&Vec::from_iter(self.others.iter().cloned()));
        let own = self.own.clone();
        let mut reports = vec![&own];
        for (address, stage) in &stages {
            match stage {
                Stage::Running { cluster, .. } if Some(*cluster) == self.cluster() => {
                    return Ok(None);
                }
                Stage::Running { former, .. } if *former == Some(former_id(&own.account)) => {
                    return Err(forcing::removed_by(address));
                }
                Stage::Waiting { report, .. } if report.account.cluster == own.account.cluster => {
                    reports.push(report);
                }
                _ => {}
            }
        }
        self.others.extend(others_in(newest(&reports), own.account.member)?);
        let source = match choose(&reports) {
            Choice::Refuse(why) => return Err(not_changed(&why)),
            Choice::Wait(missing) => return self.waiting_for(&missing, &stages).map(Some),
            Choice::Take(source) => source,
        };
        let salt = if source.account.is_restored { self.salt(&reports, &stages) } else { 0 };
        let is_current =
            |it: &Prepared| it.source == *source && salted(it.cluster, salt) == it.cluster;
        if !self.prepared.as_ref().is_some_and(is_current) {
            // The answers are old by the time that the store is prepared.
            return self.prepare(source, salt)?.map_or_else(|| self.advance(), |why| Ok(Some(why)));
        }
        self.await_others(source, &stages)
    }

    fn await_others(
        &mut self,
        source: &Report,
        stages: &[(String, Stage)],
    ) -> Result<Option<String>, Failed> {
        let ready = stages.iter().filter_map(|(_, stage)| match stage {
            Stage::Waiting { report, prepared } if *prepared == self.cluster() => {
                Some(report.account.member)
            }
            _ => None,
        });
        let ready: Vec<_> = ready.chain([self.own.account.member]).collect();
        let late: Vec<_> = needed(&source.account).filter(|it| !ready.contains(&it.id)).collect();
        // If a majority has never had a leader, then etcd has acknowledged nothing since its restore.
        let is_enough = source.account.is_restored && late.len() < ready.len();
        self.majority_since = is_enough.then(|| self.majority_since.unwrap_or_else(Instant::now));
        if late.is_empty() || self.majority_since.is_some_and(|it| it.elapsed() > MAJORITY_WAIT) {
            return Ok(None);
        }
        self.waiting_for(&late, stages).map(Some)
    }

    fn salt(&self, reports: &[&Report], stages: &[(String, Stage)]) -> u64 {
        let running = self.cluster().and_then(|it| awaiting(&self.own.account, it, stages));
        running.map(|it| it.0).or(reports.iter().map(|it| it.salt).max()).unwrap_or(0)
    }

    fn cluster(&self) -> Option<ClusterId> {
        self.prepared.as_ref().map(|it| it.cluster)
    }

    fn publish(&self) {
        if !self.is_forced {
            self.lobby.show(waiting(&self.own, self.cluster()));
        }
    }

    /// Returns why the source's database could not be copied, if that is worth another attempt.
    fn prepare(&mut self, source: &Report, salt: u64) -> Result<Option<String>, Failed> {
        let Site { common, config, node, peers, .. } = self.site;
        let &Report { ref account, history_bytes, .. } = source;
        let (members, id) = membership_of(account, self.own.account.member)?;
        let members = if members.members.len() == 1 { self.site.alone(id) } else { members };
        log::info!("takeover: converting etcd's database at revision {}", account.revision);
        if self.own.account.is_restored && !account.is_restored {
            log::warn!(
                "takeover: only a minority was restored, so the other members' data is used"
            );
        }
        let dir = &node.data_dir;
        let path = dir.join(DATABASE);
        let holder = account.members.iter().find(|it| it.id == account.member);
        let holder =
            holder.filter(|it| it.id != self.own.account.member).map(address).transpose()?;
        let (backup, state) = match &holder {
            None => {
                let file = File::open(&path).map_err(|it| Failed::file(DATABASE, &it))?;
                Verified::of_etcds(*common, &path, (Some(file), io::empty()), dir, history_bytes)?
            }
            Some(at) => {
                let copied = peers.database(at).and_then(|from| {
                    Verified::of_etcds(*common, Path::new(at), (None, from), dir, history_bytes)
                        .map_err(|error| error.message)
                });
                match copied {
                    Ok(copy) => copy,
                    Err(why) => {
                        return Ok(Some(format!("cannot copy the database of {at}: {why}")));
                    }
                }
            }
        };
        let Some(snapshot) = backup.of_etcd().filter(|it| it.hash() == source.hash) else {
            return Ok(Some("the chosen database has changed".to_owned()));
        };
        let limits = [config.limits.key_bytes, config.limits.value_bytes, quota_bytes(config)];
        check_fits(snapshot, &state, limits)?;
        self.prepared = None;
        self.publish();
        let store = NewStore {
            name: cluster_name(account),
            id,
            backup,
            state: state.continued(members),
            history_bytes: Some(history_bytes),
            salt,
            former: self.is_forced.then(|| former_id(account)),
        };
        let cluster = store.write(self.site, &self.replacing)?;
        let prepared = Prepared {
            cluster,
            source: source.clone(),
            own: held(&self.own),
            is_forced: self.is_forced,
        };
        let note = serde_json::json!(prepared).to_string();
        self.replacing.set_prepared(&note).map_err(|error| unusable(&error))?;
        self.prepared = Some(prepared);
        Ok(None)
    }

    fn waiting_for(
        &self,
        members: &[&StoredMember],
        stages: &[(String, Stage)],
    ) -> Result<String, Failed> {
        let mut each = Vec::new();
        for member in members {
            let address = address(member)?;
            let stage = stages.iter().find(|(at, _)| *at == address);
            let why = stage.map_or("is asked next".to_owned(), |(_, it)| self.describe(it));
            each.push(format!("{address}, which {why}"));
        }
        Ok(format!("waiting for {}", each.join("; and for ")))
    }

    fn describe(&self, stage: &Stage) -> String {
        match stage {
            Stage::Silent(why) => return format!(
                "does not answer ({why}): start Quorate there, or remove that member in etcd first"
            ),
            Stage::Etcd => "still runs etcd: all members must switch to Quorate",
            Stage::Empty => "has no data: replace that member in etcd first",
            Stage::Leaving(_) => "was started with --force-new-cluster",
            Stage::Running { .. } => {
                "runs Quorate with another store: restore there too, or undo its takeover. Only if \
                 it serves all your data, replace this member instead"
            }
            Stage::Waiting { report, .. } if report.account.cluster != self.own.account.cluster => {
                "belongs to another cluster: restore with the same --initial-cluster and token on all"
            }
            Stage::Waiting { prepared: None, .. } => "is converting the database",
            Stage::Waiting { .. } => {
                "has prepared another store: use the same snapshot, version and storage.history_bytes on all"
            }
        }
        .to_owned()
    }
}
