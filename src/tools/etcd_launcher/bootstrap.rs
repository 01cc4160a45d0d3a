//! Finds a node's id and its cluster: in its directory, in `--initial-cluster`, or at the members of a
//! running cluster.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use quorate_actors::lifecycle::is_announced;
use quorate_client::http::refusal::plain;
use quorate_config::peer_in;
use quorate_core::start::{Identity, Owner, Refusal};
use quorate_node::settings::cluster_id;
use quorate_protocol::types::{ClusterId, Member, Membership, NodeId};
use quorate_protocol::wire::client::MemberInfo;
use quorate_store::data_dir::survey;
use serde::Deserialize;
use ureq::Agent;

use super::addresses::{Url, preferred};
use super::flag_set::FlagSet;
use super::refused;
use super::saved_config::restorable;
use crate::files::LOCAL_CONFIG;
use crate::offline::{refused_start, unusable};
use crate::{Cause, Error};

/// How long to try to join. The other members may be starting, or may not have applied the change
/// that adds this member.
const JOIN_TIME: Duration = Duration::from_secs(60);
const MEMBER_ADD_WAIT: Duration = Duration::from_secs(5);
const ANSWER_TIME: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

/// What a node starts with: its id, its cluster, and the members to found it with or to join.
pub(super) struct Bootstrap {
    pub(super) cluster: String,
    pub(super) id: NodeId,
    /// The peer address that the node had at its last start.
    pub(super) address: Option<String>,
    /// `cluster.peers`: the other nodes that bootstrap a cluster with this one.
    pub(super) peers: Vec<String>,
    /// The id and the client addresses of the cluster that a new node joins.
    pub(super) joins: Option<ClusterId>,
    pub(super) join: Vec<String>,
}

/// The members of `--initial-cluster` by name, each with one URL. Every node picks the same URL.
pub(super) fn listed(flag_set: &FlagSet) -> Result<BTreeMap<String, Url>, Error> {
    let mut all = BTreeMap::<&str, Vec<Url>>::new();
    for entry in flag_set.list("initial-cluster") {
        let (name, url) = entry
            .split_once('=')
            .ok_or_else(|| refused("--initial-cluster takes NAME=URL,NAME=URL"))?;
        all.entry(name).or_default().push(Url::parse("initial-cluster", url)?);
    }
    let choose = |(name, mut urls): (&str, Vec<Url>)| {
        urls.sort();
        Some((name.to_owned(), preferred(&urls)?.clone()))
    };
    Ok(all.into_iter().filter_map(choose).collect())
}

impl Bootstrap {
    pub(super) fn new(cluster: String, id: NodeId) -> Self {
        Self { cluster, id, address: None, peers: Vec::new(), joins: None, join: Vec::new() }
    }

    /// The bootstrap of a node that has already been in a cluster. As in etcd, it overrides the flags.
    pub(super) fn stored(data_dir: &Path) -> Result<Option<Self>, Error> {
        let files = survey(data_dir).map_err(|error| unusable(&error))?;
        let has_store = files.has_store();
        let Owner { cluster, node: id, .. } = match files.identity {
            Identity::Of(owner) if has_store => owner,
            Identity::Damaged(what) => {
                return Err(refused_start(Refusal::damaged(&files.path, &what)));
            }
            _ => return Ok(None),
        };
        // The saved lists apply until the node has read the members from its log.
        let saved = std::fs::read_to_string(data_dir.join(LOCAL_CONFIG)).unwrap_or_default();
        let saved: toml::Table = saved.parse().unwrap_or_default();
        let list = |key: &str| saved.get("cluster")?.get(key)?.clone().try_into().ok();
        let [mut peers, join]: [Vec<String>; 2] =
            ["peers", "join"].map(|key| list(key).unwrap_or_default());
        // A member that was added with a malformed address must not keep this node from starting.
        peers.retain(|entry| peer_in(entry).is_some_and(|(other, _)| other != id));
        let address = saved.get("node").and_then(|it| it.get(0)?.get("peer_advertise")?.as_str());
        Ok(Some(Self { address: address.map(Into::into), peers, join, ..Self::new(cluster, id) }))
    }

    /// How this node starts among these members. If a restore would leave it out, it can only join.
    pub(super) fn among(&self, membership: &Membership) -> Self {
        let mut bootstrap = Self::new(self.cluster.clone(), self.id);
        let members = restorable(membership);
        let others = members.iter().filter(|it| it.id != self.id);
        match members.iter().any(|it| it.id == self.id) {
            true => bootstrap.peers = others.map(|it| format!("{}={}", it.id, it.peer)).collect(),
            false => bootstrap.join = others.map(|it| it.client.clone()).collect(),
        }
        bootstrap
    }

    /// The bootstrap of a new cluster. Ids follow the order of the names, so all members agree on
    /// them.
    pub(super) fn new_cluster(
        flag_set: &FlagSet,
        name: &str,
        listed: &BTreeMap<String, Url>,
    ) -> Result<Self, Error> {
        let mut bootstrap = Self::new(
            cluster_name(flag_set.text("initial-cluster-token").unwrap_or("etcd-cluster")),
            NodeId(1),
        );
        let mut seen = Vec::new();
        for ((other, url), id) in listed.iter().zip(1..) {
            if seen.contains(&url.address()) {
                return Err(refused(format!("--initial-cluster has {} twice", url.address())));
            }
            seen.push(url.address());
            match other == name {
                true => bootstrap.id = NodeId(id),
                false => bootstrap.peers.push(format!("{id}={}", url.address())),
            }
        }
        Ok(bootstrap)
    }

    /// Asks the other members for the id of the member that was added with the URL `own`.
    pub(super) fn joining(
        agent: &Agent,
        own: &Url,
        others: &[&Url],
        listed: &BTreeMap<String, Url>,
    ) -> Result<Self, Error> {
        if others.is_empty() {
            return Err(refused(
                "--initial-cluster-state is existing, but --initial-cluster names no other member, and the data directory is empty",
            ));
        }
        let began = Instant::now();
        loop {
            let answers: Vec<_> = others.iter().map(|url| ask(agent, url)).collect();
            let mut lists = answers.iter().flatten();
            if let Some(bootstrap) = lists.find_map(|list| list.bootstrap_of(own, listed)) {
                return bootstrap;
            }
            if answers.iter().any(Result::is_ok) && began.elapsed() > MEMBER_ADD_WAIT {
                let text = format!(
                    "no member has the peer URL {}: run `etcdctl member add` first",
                    own.text()
                );
                return Err(refused(text));
            }
            if began.elapsed() > JOIN_TIME {
                let errors: Vec<String> = answers.into_iter().filter_map(Result::err).collect();
                let text = format!(
                    "cannot join: no member of --initial-cluster answers as a node of Quorate ({}). Quorate cannot join a cluster of etcd",
                    errors.join("; ")
                );
                return Err(Error::new(Cause::Unreachable, text));
            }
            std::thread::sleep(PAUSE);
        }
    }
}

/// A token that is not a valid name gets a hash, so that different tokens stay different.
fn cluster_name(token: &str) -> String {
    let plain = |it: char| if it.is_ascii_alphanumeric() { it.to_ascii_lowercase() } else { '-' };
    let name: String = token.chars().map(plain).take(55).collect();
    if name == token {
        name
    } else {
        format!("{name}-{:08x}", xxhash_rust::xxh3::xxh3_64(token.as_bytes()) >> 32)
    }
}

/// A member's answer at `/v1/members`.
#[derive(Deserialize)]
struct List {
    cluster: String,
    cluster_id: ClusterId,
    members: Vec<MemberInfo>,
}

/// The cluster of the node at a peer URL, if it answers.
pub fn cluster_at(agent: &Agent, url: &str) -> Option<ClusterId> {
    ask(agent, &Url::parse("initial-cluster", url).ok()?).ok().map(|list| list.cluster_id)
}

fn ask(agent: &Agent, url: &Url) -> Result<List, String> {
    let request = agent.get(format!("{}/v1/members", url.text())).config().max_redirects(0);
    let answer = request.timeout_global(Some(ANSWER_TIME)).build().call();
    let body = answer.and_then(|mut answer| answer.body_mut().read_to_vec());
    let list = body
        .map_err(|error| plain(&error))
        .and_then(|body| serde_json::from_slice(&body).map_err(|it| it.to_string()));
    list.map_err(|why| format!("{}: {why}", url.address()))
}

impl List {
    fn bootstrap_of(
        &self,
        own: &Url,
        listed: &BTreeMap<String, Url>,
    ) -> Option<Result<Bootstrap, Error>> {
        let named = self.members.iter().find(|it| it.peer.eq_ignore_ascii_case(&own.address()));
        let member = named.or_else(|| self.members.iter().find(|it| own.leads_to(&it.peer)))?;
        if member.role == "voter" {
            let bootstrap_member =
                self.late_bootstrap_member(member, listed).filter(|_| !is_announced(member));
            let text = format!(
                "the member at {} has run before or was restored, but this data directory is empty, so \
                 its votes are lost: run `etcdctl member remove` and `etcdctl member add`, and start again",
                own.address()
            );
            return Some(bootstrap_member.ok_or(Error::new(Cause::WrongDataDir, text)));
        }
        let others = self.members.iter().filter(|it| it.id != member.id);
        let join = others.map(|it| it.client.clone()).collect();
        Some(Ok(Bootstrap {
            joins: Some(self.cluster_id),
            join,
            ..Bootstrap::new(self.cluster.clone(), member.id)
        }))
    }

    /// For a bootstrap member that starts after the others. A leader ignores a voter
    /// with an empty log, so it needs the bootstrap members' first entry. The cluster's id shows
    /// which list that had.
    fn late_bootstrap_member(
        &self,
        own: &MemberInfo,
        listed: &BTreeMap<String, Url>,
    ) -> Option<Bootstrap> {
        let bootstrap_member = |id, peer: &str| Member::voter(id, peer, peer);
        let of_flags =
            listed.values().zip(1..).map(|(url, id)| bootstrap_member(NodeId(id), &url.address()));
        let current: Vec<_> =
            self.members.iter().map(|it| bootstrap_member(it.id, &it.peer)).collect();
        let lists =
            (1..=current.len()).map(|size| current[..size].to_vec()).chain([of_flags.collect()]);
        let first = lists
            .map(Membership::of)
            .find(|it| cluster_id(&self.cluster, it) == self.cluster_id)?;
        first.votes(own.id).then(|| Bootstrap::new(self.cluster.clone(), own.id).among(&first))
    }
}
