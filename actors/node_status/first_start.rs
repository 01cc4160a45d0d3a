//! Keeps a node without data out of Raft until [`Bootstrap`] lets it begin. Dialling tasks report
//! each attempt here, and the server checks the gate before it forwards a message.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_core::bootstrap::{Answer, Bootstrap, BootstrapDecision, Obstacle, Record};
use quorate_protocol::types::{Moment, NodeId};
use quorate_raft::Message;
use quorate_sync::Published;

use super::metadata_handle::{Metadata, Write};
use crate::runtime::logging::Repeated;
use crate::runtime::tasks;

/// The header by which a dialling node says that it has no data.
pub const HEADER: &str = "x-quorate-first-start";
/// Nodes that are started together find each other within this time, and log nothing about it.
const QUIET: Duration = Duration::from_secs(1);
/// How long a refused node keeps answering, so that the other empty nodes learn of the conflict
/// too, and do not just wait for it.
const LINGER: Duration = Duration::from_secs(1);

const IF_GONE: &str = "If a machine will never come, start an empty node in its place, or take it \
    out of every node's list ([[node]] or --initial-cluster) and restart them. Both begin an empty \
    store: if there was data, restore a backup instead";

/// The start of an empty node whose configuration lists other nodes.
#[derive(Debug)]
pub struct FirstStart {
    /// Decides when the node may begin.
    pub bootstrap: Bootstrap,
    /// Where refusals are stored.
    pub record: Box<dyn Record>,
}

/// Whether this node takes part in Raft. It is open except during a first start.
#[derive(Debug, Default)]
pub struct FirstStartGate {
    closed: AtomicBool,
    /// Only Raft's thread changes it.
    state: Published<Option<Progress>>,
    said: Repeated,
}

#[derive(Clone, Debug)]
struct Progress {
    bootstrap: Bootstrap,
    metadata: Metadata,
    since: Moment,
    decision: BootstrapDecision,
}

impl FirstStartGate {
    /// Closes the gate; called before any connection is made.
    pub(crate) fn close(&self, now: Moment, bootstrap: Bootstrap, metadata: Metadata) {
        let decision = bootstrap.decision();
        self.state.set(Some(Progress { bootstrap, metadata, since: now, decision }));
        self.closed.store(true, Ordering::SeqCst);
    }

    /// Whether the node must neither vote nor serve.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst)
    }

    /// Whether this process started without data.
    pub(crate) fn was_closed(&self) -> bool {
        self.state.get().is_some()
    }

    /// Why the node does not serve, if its first start is the reason.
    pub fn why_waiting(&self) -> Option<String> {
        if !self.is_closed() {
            return None;
        }
        self.state.copy().as_ref().map(Progress::sentence)
    }

    /// Notes how an attempt to connect has ended; `why` is the reason of a failure.
    pub(crate) fn answered(&self, now: Moment, peer: NodeId, answer: Answer, why: &str) {
        let Some(mut state) = self.state.copy() else { return };
        let bootstrap = &mut state.bootstrap;
        let is_known = bootstrap.refused_by().contains(&peer);
        bootstrap.answered(peer, answer);
        if !is_known && bootstrap.refused_by().contains(&peer) {
            state.metadata.write(Write::RefusedBy(bootstrap.refused_by().clone()));
        }
        let decision = bootstrap.decision();
        if matches!(decision, BootstrapDecision::End(_))
            && !matches!(state.decision, BootstrapDecision::End(_))
        {
            state.decision = decision;
            self.closed.store(true, Ordering::SeqCst);
            let why = format!("node {peer} refuses this node: {why}");
            tasks::spawn(end(state.metadata.clone(), why));
        }
        self.reconsider(now, &mut state);
        self.state.set(Some(state));
    }

    /// Notes the messages of a peer, which may show that the cluster runs already.
    pub fn overheard(&self, now: Moment, messages: &[Message]) {
        if let Some(mut state) = self.state.copy() {
            messages.iter().for_each(|message| state.bootstrap.overheard(message));
            self.reconsider(now, &mut state);
            self.state.set(Some(state));
        }
    }

    fn reconsider(&self, now: Moment, state: &mut Progress) {
        if !matches!(state.decision, BootstrapDecision::Wait(_)) {
            return;
        }
        state.decision = state.bootstrap.decision();
        let sentence = state.sentence();
        if state.decision == BootstrapDecision::Begin {
            state.metadata.write(Write::Begun);
            self.closed.store(false, Ordering::SeqCst);
            log::info!("node: {sentence}");
        } else if now.since(state.since) >= QUIET && self.said.is_due(&sentence) {
            log::warn!("node: {sentence}");
        }
    }
}

impl Progress {
    fn sentence(&self) -> String {
        let what = match &self.decision {
            BootstrapDecision::Begin => "the listed nodes agree".to_owned(),
            BootstrapDecision::End(node) => {
                format!("node {node} refuses this node, so this node stops")
            }
            BootstrapDecision::Wait(Obstacle::RefusedEarlier(node)) => format!(
                "waiting for node {node}, which refused an earlier start and may have the data. \
                 Start it. {IF_GONE}"
            ),
            BootstrapDecision::Wait(Obstacle::Unverified(node)) => format!(
                "waiting for node {node}, which runs and may have data, but fails the handshake. \
                 Correct its TLS, secret or address (the log says which)"
            ),
            BootstrapDecision::Wait(Obstacle::Silent(nodes)) => {
                format!("waiting for {}, which may have data. {IF_GONE}", named(nodes))
            }
        };
        format!("first start: {what}")
    }
}

async fn end(metadata: Metadata, why: String) {
    tokio::time::sleep(LINGER).await;
    metadata.write(Write::Halt(why));
}

fn named(nodes: &[NodeId]) -> String {
    let ids: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, ids.join(", "))
}
