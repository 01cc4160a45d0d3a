//! Clients that wait: for an item after an empty take, and for their turn after joining a lock's
//! wait queue.

use quorate_protocol::client::Outcome;
use quorate_protocol::types::{Moment, NodeId};
use quorate_protocol::wire::client::{
    Delete, ErrorCode, Failure, Op, QueueAction, Success, Wait, WaitState,
};

use super::Clients;
use crate::chance::Chance;
use crate::lock_workload;
use crate::queue_workload::queue_steps;
use crate::world::cluster::Cluster;

/// The most waits of one client.
const MOST_WAITS: usize = 3;

/// A wait that has not ended.
pub(crate) struct Waiting {
    pub(crate) wait: Wait,
    /// What the client has heard last.
    pub(crate) reported: WaitState,
}

/// The wait that follows a call.
fn wait_after(op: &Op, success: &Success) -> Option<Wait> {
    if let (Some(key), Success::Put { revision, .. }) = (op.key(), success) {
        // If the key existed, this is not its fence, and the place counts as gone.
        let is_place = key.starts_with(lock_workload::PREFIX.as_bytes());
        return is_place.then(|| Wait::Turn { place: key.clone(), fence: *revision, slots: 0 });
    }
    let (last, result) = queue_steps(op, success).pop()?;
    let is_empty = matches!(result, Success::Queue { item: None, .. });
    let found_nothing = is_empty && matches!(last.action, QueueAction::Take { .. });
    found_nothing.then(|| Wait::Item { queue: last.queue.clone() })
}

impl Clients {
    /// Begins the wait that a call's outcome asks for. A client with too many gives up its oldest.
    pub(super) fn wait_if_needed(
        &mut self,
        cluster: &Cluster,
        id: u64,
        op: &Op,
        outcome: &Outcome,
    ) {
        let (Outcome::Done(success), Some(client)) = (outcome, self.calling.get_mut(&id)) else {
            return;
        };
        let may_wait = cluster.plan.workload.queue_percent > 0 && !cluster.calm;
        let Some(wait) = wait_after(op, success).filter(|_| may_wait) else { return };
        let now = Moment(cluster.now);
        if client.waits.len() == MOST_WAITS
            && let Some((oldest, _)) = client.waits.pop_first()
        {
            client.session.end_wait(now, oldest);
        }
        let token = client.session.wait(now, wait.clone());
        client.waits.insert(token, Waiting { wait, reported: WaitState::Waiting });
    }

    /// A client hears of a wait. It mostly takes the item, or releases the lock, at once.
    pub(super) fn waited(
        &mut self,
        cluster: &mut Cluster,
        id: u64,
        token: u64,
        result: Result<WaitState, Failure>,
    ) {
        let Some(client) = self.calling.get_mut(&id) else { return };
        let Some(Waiting { wait, .. }) = client.waits.remove(&token) else {
            return cluster.observer.violated("I61", format!("client {id} hears of an ended wait"));
        };
        let reported = match result {
            Ok(reported) => reported,
            Err(failure) if failure.code == ErrorCode::Unauthenticated => return,
            Err(failure) => {
                return cluster.observer.violated("L8", format!("{wait:?} ends with {failure:?}"));
            }
        };
        let next = match (&wait, reported) {
            (Wait::Item { queue }, WaitState::Ready) => Some(client.habits.take(queue)),
            (Wait::Turn { place, .. }, WaitState::Turn) => {
                Some(Op::Delete(Delete { key: place.clone(), return_previous: false }))
            }
            _ => None,
        };
        if !reported.is_final() {
            client.waits.insert(token, Waiting { wait, reported });
        }
        let acts =
            !cluster.calm && Chance::stream(cluster.plan.seed, "woken", id, token).percent(60);
        if let Some(op) = next.filter(|_| acts) {
            self.submit_if_free(cluster, id, op);
        }
    }

    /// The waits of the clients that can reach a healed node, and know when their own is cut off.
    pub(crate) fn waits_within<'a>(
        &'a self,
        cluster: &'a Cluster,
        core: &'a [NodeId],
    ) -> impl Iterator<Item = (u64, &'a Waiting)> {
        let is_blind = |node: NodeId| !core.contains(&node) && cluster.is_kept_up(node);
        let free = self.calling.iter().filter(move |(id, client)| {
            let conn = self.ends.get(id).and_then(|end| cluster.conns.get(&end.conn?));
            client.config.endpoints.len() > 1 && !conn.is_some_and(|conn| is_blind(conn.node))
        });
        free.flat_map(|(id, client)| client.waits.values().map(|waiting| (*id, waiting)))
    }

    /// All clients give up their waits.
    pub(crate) fn end_waits(&mut self, cluster: &mut Cluster) {
        let waiting = self.calling.iter().filter(|(_, client)| !client.waits.is_empty());
        for id in waiting.map(|(id, _)| *id).collect::<Vec<_>>() {
            let Some(client) = self.calling.get_mut(&id) else { continue };
            for token in std::mem::take(&mut client.waits).into_keys() {
                client.session.end_wait(Moment(cluster.now), token);
            }
            self.pump(cluster, id);
        }
    }
}
