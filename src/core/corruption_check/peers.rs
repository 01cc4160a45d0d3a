//! What the peers have reported of their states, and what that proves about this node's state.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::types::{Index, Membership, Moment, NodeId};

use super::hashes::{Hash, Hashes, Report};
use crate::health::names;

/// A peer that has sent no report for this long counts as absent.
const SILENCE: Duration = Duration::from_secs(10);
/// How many of a peer's hashes are kept for a node that lags: those of half a minute or more.
const KEPT: usize = 128;

#[derive(Clone, Debug, Default)]
struct Peer {
    heard: Moment,
    /// This field and the next two are from its latest [`Report`].
    version: u32,
    is_quarantined: bool,
    copied_at: Index,
    hashes: BTreeMap<Index, Hash>,
    /// The index and the time since which its state is known to differ from this node's.
    differs_from: Option<(Index, Moment)>,
}

/// All peers that have been heard.
#[derive(Clone, Debug, Default)]
pub(super) struct Peers {
    all: BTreeMap<NodeId, Peer>,
    /// See [`Copies`](super::Copies).
    pub(super) confirmed: BTreeMap<u64, u64>,
}

impl Peers {
    pub(super) fn hear(&mut self, now: Moment, id: NodeId, report: &Report) {
        let Report { version, is_quarantined, copied_at, .. } = *report;
        let peer = self.all.entry(id).or_default();
        if is_quarantined || copied_at != peer.copied_at {
            *peer = Peer { copied_at, ..Peer::default() };
        }
        if !is_quarantined {
            peer.hashes.extend(report.hashes());
        }
        while peer.hashes.len() > KEPT {
            peer.hashes.pop_first();
        }
        peer.heard = now;
        peer.version = version;
        peer.is_quarantined = is_quarantined;
    }

    /// Compares with each member at the newest common index. Without one, nothing new is known.
    pub(super) fn compare(&mut self, own: &Hashes, members: &Membership) {
        self.all.retain(|id, _| members.member(*id).is_some());
        for (id, peer) in &mut self.all {
            let common =
                || peer.hashes.iter().filter_map(|(at, hash)| Some((*at, own.get(*at)? != *hash)));
            if let Some((index, differs)) = common().next_back() {
                peer.differs_from =
                    differs.then_some(peer.differs_from.unwrap_or((index, peer.heard)));
            }
            let copied_at = peer.copied_at.0;
            if copied_at > 0 && common().any(|(_, differs)| !differs) {
                self.confirmed.insert(id.0, copied_at);
            }
        }
    }

    pub(super) fn forget_differences(&mut self) {
        self.all.values_mut().for_each(|peer| peer.differs_from = None);
    }

    pub(super) fn differences(&self, lasting: Duration) -> impl Iterator<Item = (NodeId, Index)> {
        self.all.iter().filter_map(move |(id, peer)| {
            let (index, since) = peer.differs_from?;
            (peer.heard.since(since) >= lasting).then_some((*id, index))
        })
    }

    pub(super) fn all_run(&self, now: Moment, version: u32) -> bool {
        let mut present = self.all.keys().filter_map(|id| self.present(now, *id));
        present.all(|peer| peer.version == version)
    }

    /// `None` if the peer is absent.
    pub(super) fn is_quarantined(&self, now: Moment, id: NodeId) -> Option<bool> {
        Some(self.present(now, id)?.is_quarantined)
    }

    /// Names a majority of the voters that had one hash where this node had another.
    pub(super) fn outvote(&self, now: Moment, own: &Hashes, all: &Membership) -> Option<String> {
        let mut reported = self.all.values().flat_map(|peer| &peer.hashes);
        reported.find_map(|(index, hash)| {
            own.get(*index).filter(|own| own != hash)?;
            let agrees = |id| self.witness(now, id).and_then(|it| it.get(index)) == Some(hash);
            all.reached(agrees).then(|| {
                let others = names(all.voters().filter(|id| agrees(*id)));
                format!("at index {index} it differed from that of {others}")
            })
        })
    }

    /// A peer's hashes, unless it has not agreed with this node since its last snapshot. It might
    /// then only repeat a leader that is wrong.
    fn witness(&self, now: Moment, id: NodeId) -> Option<&BTreeMap<Index, Hash>> {
        let peer = self.present(now, id)?;
        let copied_at = peer.copied_at;
        (copied_at == Index(0) || self.confirmed.get(&id.0) == Some(&copied_at.0))
            .then_some(&peer.hashes)
    }

    fn present(&self, now: Moment, id: NodeId) -> Option<&Peer> {
        self.all.get(&id).filter(|peer| now.since(peer.heard) < SILENCE)
    }
}
