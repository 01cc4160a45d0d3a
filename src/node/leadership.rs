//! Who leads Raft, as one node sees it.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::Stream;
use futures_util::stream::{BoxStream, StreamExt, unfold};
use quorate_actors::node_status::leadership::KnownLeader;
use quorate_client::NodeId;
use tokio::sync::watch;

use crate::Ended;

/// Who leads Raft, as far as a node knows.
///
/// This is not mutual exclusion. A node that is cut off or paused believes that it leads for a
/// while after another has taken over. For work that only one program may do, use
/// [`Client::election`](quorate_client::Client::election).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leadership {
    /// Whether this node leads.
    pub is_leader: bool,
    /// The leader. `None` during an election, without a quorum, and after the node has ended.
    pub leader: Option<NodeId>,
    /// The leader's term, or 0 without a leader. A node that leads again has a higher term.
    pub term: u64,
}

/// The sources of a node's [`Leadership`].
#[derive(Clone, Debug)]
pub(crate) struct Observer {
    pub(crate) id: NodeId,
    pub(crate) leaders: watch::Receiver<KnownLeader>,
    pub(crate) ended: watch::Receiver<Option<Ended>>,
}

impl Observer {
    /// `None` once the node has ended.
    pub(crate) fn now(&self) -> Option<Leadership> {
        let known = *self.leaders.borrow();
        let leadership = known.map(|(leader, term)| Leadership {
            is_leader: leader == self.id,
            leader: Some(leader),
            term: term.0,
        });
        self.ended.borrow().is_none().then(|| leadership.unwrap_or_default())
    }

    pub(crate) fn changes(self) -> LeadershipChanges {
        let changes = unfold((self, None), async |(mut observer, before)| {
            let now = observer.differing_from(before).await?;
            Some((now, (observer, Some(now))))
        });
        LeadershipChanges(changes.fuse().boxed())
    }

    /// Waits until the leadership differs from `before`. Returns `None` if the node has ended and
    /// `before` already says that there is no leader.
    async fn differing_from(&mut self, before: Option<Leadership>) -> Option<Leadership> {
        while let Some(now) = self.now() {
            if Some(now) != before {
                return Some(now);
            }
            tokio::select! {
                Ok(()) = self.leaders.changed() => {}
                _ = self.ended.changed() => break,
            }
        }
        Some(Leadership::default()).filter(|last| Some(*last) != before)
    }
}

/// A stream of the current [`Leadership`] and then of each change. The node never waits for the
/// stream's reader: a slow reader skips to the latest state. When the node ends, the last item has
/// no leader, and the stream ends.
#[must_use = "a stream does nothing unless it is read"]
pub struct LeadershipChanges(BoxStream<'static, Leadership>);

impl LeadershipChanges {
    /// Waits for the next item. Safe to cancel.
    pub async fn next(&mut self) -> Option<Leadership> {
        self.0.next().await
    }
}

impl Stream for LeadershipChanges {
    type Item = Leadership;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Leadership>> {
        self.0.poll_next_unpin(context)
    }
}

impl std::fmt::Debug for LeadershipChanges {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("LeadershipChanges")
    }
}
