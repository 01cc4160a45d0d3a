//! Keeps a client with its cluster. An address can lead to a node of another cluster, by a mistake
//! in the list or because the address was reused, and that node answers like any other.
//!
//! All connections of a client share one [`ClusterCheck`]. The driver shows it each reply to
//! `hello` ([`ClusterCheck::judge`]) before the session, probe or watcher sees that reply.
//!
//! * The user gives the cluster's name, or else it is the name on which the listed nodes agree. It
//!   never changes. A restored store has the same name, so the session and the watcher detect it.
//! * A listed address is asked for its cluster's name, unless a node reports it as a member. So a
//!   correct list costs no connection and no wait, even if some of its nodes are far away or dead.
//! * A refusal over HTTP names no cluster. It counts if its address is known to belong to the
//!   cluster, or if no node of the cluster has accepted the token.
//! * At an address that is not listed, the node must also have the client's store:
//!   see [`ClusterCheck::judge_store`].
//!
//! Two kinds of wrong node are detected only if the user gives the name: the only node that answers
//! at the start, and a node whose outdated member list contains all listed addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Dial;
use super::known_store::KnownStores;
use crate::wire::client::{ErrorCode, Failure, Introduction};

/// The longest wait for the names of other nodes.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The longest wait once most listed nodes agree. A minority with another name would not be the
/// cluster that the user intended.
const SHORT_TIMEOUT: Duration = Duration::from_millis(250);

/// What to do with a reply to `hello`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HelloDecision {
    /// Pass the reply on.
    Accept,
    /// Drop the reply and treat the connection as lost, for this reason.
    PassOver(String),
    /// Send these addresses a sessionless `hello` with the same token. Pass their answers to
    /// [`ClusterCheck::hear`] until [`ClusterCheck::awaits`] is false or
    /// [`ClusterCheck::time_limit`] is over. Then call [`ClusterCheck::conclude`].
    Ask(Vec<String>),
    /// Replace the reply with this refusal.
    Refuse(Failure),
}

/// A client's cluster, and what the client knows about each address.
#[derive(Clone, Debug)]
pub struct ClusterCheck {
    name: Option<String>,
    /// The addresses that the user gave.
    pub(super) listed: BTreeSet<String>,
    pub(super) stores: KnownStores,
    /// The name that each address gave last.
    named: BTreeMap<String, String>,
    /// The members that nodes reported before the cluster's name was settled.
    members: BTreeSet<String>,
    /// Why the list of addresses is refused. This is final, because on a later attempt the wrong
    /// node might be the only one that answers.
    disagreement: Option<String>,
    /// The addresses that the user has been warned about.
    reported: BTreeSet<String>,
    warnings: Vec<String>,
}

impl ClusterCheck {
    /// A client of the cluster `name`, or else of the cluster at `endpoints`.
    #[must_use]
    pub fn new(name: Option<String>, endpoints: &[String]) -> Self {
        Self {
            name,
            listed: endpoints.iter().cloned().collect(),
            stores: KnownStores::default(),
            named: BTreeMap::new(),
            members: BTreeSet::new(),
            disagreement: None,
            reported: BTreeSet::new(),
            warnings: Vec::new(),
        }
    }

    /// The cluster's name, once it is settled.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Decides on the reply to `hello` from `address`.
    pub fn judge(&mut self, address: &str, reply: &Introduction) -> HelloDecision {
        self.hear(address, reply);
        let is_comparable = self.name.is_some() && reply.cluster.is_some();
        if !is_comparable && !has_consequences(reply) {
            return HelloDecision::Accept;
        }
        let mut unknown: BTreeSet<&str> = self.unaccounted().map(String::as_str).collect();
        if !self.named.contains_key(address) {
            unknown.extend(self.listed.iter().map(String::as_str));
        }
        // Do not ask this node again: if it refused the token, it would refuse a second `hello`
        // too.
        unknown.remove(address);
        if unknown.is_empty() || self.disagreement.is_some() {
            return self.conclude(address, reply);
        }
        HelloDecision::Ask(unknown.into_iter().map(str::to_owned).collect())
    }

    /// Records what the node at `address` says about its cluster and its store.
    pub fn hear(&mut self, address: &str, reply: &Introduction) {
        let Some(cluster) = &reply.cluster else { return };
        if !self.is_listed(address) {
            self.stores.hear_learned(address, reply.store);
        } else if self.name.is_none() || reply.cluster == self.name {
            self.stores.hear_listed(reply.store);
        }
        self.named.insert(address.to_owned(), cluster.clone());
        if self.name.is_none() {
            self.members.extend(reply.members.iter().cloned());
        }
    }

    /// Whether an answer is still needed from one of the `asked` addresses.
    #[must_use]
    pub fn awaits(&self, asked: &[String]) -> bool {
        self.unaccounted().any(|address| asked.contains(address))
    }

    /// How long to wait for the answers, counted from when the questions were sent.
    #[must_use]
    pub fn time_limit(&self) -> Duration {
        let has_majority = 2 * self.unaccounted().count() < self.listed.len();
        if self.name.is_none() && has_majority { SHORT_TIMEOUT } else { TIMEOUT }
    }

    /// Decides on a reply without further questions. Never returns [`HelloDecision::Ask`].
    pub fn conclude(&mut self, address: &str, reply: &Introduction) -> HelloDecision {
        if self.name.is_none() && self.disagreement.is_none() {
            self.settle(reply);
        }
        if let Some(text) = &self.disagreement {
            return HelloDecision::Refuse(Failure::new(ErrorCode::BadRequest, text));
        }
        let Some(own) = &self.name else { return HelloDecision::Accept };
        match reply.cluster.as_ref().or(self.named.get(address)) {
            Some(cluster) if cluster == own => HelloDecision::Accept,
            Some(other) => {
                let reason = format!("the node belongs to cluster {other:?}, not to {own:?}");
                self.pass_over(address, reason)
            }
            None if !self.named.values().any(|cluster| cluster == own) => HelloDecision::Accept,
            None => {
                let code = reply.refusal.unwrap_or(ErrorCode::Internal);
                HelloDecision::PassOver(format!(
                    "{code}, from a node that may not belong to {own:?}"
                ))
            }
        }
    }

    /// Passes over a node of another cluster, and warns of it once.
    pub(super) fn pass_over(&mut self, address: &str, reason: String) -> HelloDecision {
        if self.reported.insert(address.to_owned()) {
            self.warnings.push(format!("{address} is not used: {reason}"));
        }
        HelloDecision::PassOver(reason)
    }

    /// The warnings for the user since the last call. Each address causes at most one.
    pub fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }

    /// Removes nodes of other clusters from a race, because a near one would always win. Such an
    /// address is still dialed in its turn as the preferred address, because it may lead to the
    /// client's cluster again.
    pub fn thin_out(&self, dial: &mut Dial) {
        let is_foreign = |address: &str| self.named.contains_key(address) && !self.is_own(address);
        dial.others.retain(|(address, _)| self.name.is_none() || !is_foreign(address));
        dial.others.retain(|(address, _)| !self.has_other_store(address));
    }

    fn is_own(&self, address: &str) -> bool {
        self.name.is_some() && self.named.get(address) == self.name.as_ref()
    }

    /// The listed addresses whose cluster must be known before the name is settled.
    fn unaccounted(&self) -> impl Iterator<Item = &String> {
        let is_known = |it: &String| self.named.contains_key(it) || self.members.contains(it);
        self.listed.iter().filter(move |address| self.name.is_none() && !is_known(address))
    }

    /// Takes the name from the listed nodes. The leader's answer is used only if none of them gave
    /// a name, because the leader's advertised address may lead this client elsewhere.
    fn settle(&mut self, reply: &Introduction) {
        let mut named = self.named.iter().filter(|(address, _)| self.listed.contains(*address));
        let Some((first, name)) = named.next() else {
            return self.name.clone_from(&reply.cluster);
        };
        match named.find(|(_, other)| *other != name) {
            None => self.name = Some(name.clone()),
            Some((second, other)) => {
                self.disagreement = Some(format!(
                    "the endpoints belong to different clusters: {first} to {name:?}, and {second} \
                     to {other:?}. Correct the list, or name the cluster"
                ));
            }
        }
    }
}

/// Whether a reply makes a client use the node, give up its session, or fail its calls. After any
/// other reply it only tries again.
fn has_consequences(reply: &Introduction) -> bool {
    reply.refusal.is_none_or(|code| {
        matches!(
            code,
            ErrorCode::SessionExpired
                | ErrorCode::Unauthenticated
                | ErrorCode::PermissionDenied
                | ErrorCode::BadRequest
                | ErrorCode::Unsupported
                | ErrorCode::TooLarge
        )
    })
}
