//! What a node tells of itself, to be drawn: by itself, or by another node over `/v1/picture`.

use std::sync::atomic::Ordering;

use actix_ws::{AggregatedMessageStream, Session};
use quorate_core::types::Index;
use quorate_core::wire::client::{Status, Success};
use quorate_core::wire::peer::{decode_picture, encode_picture};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::client_session::Shared;
use crate::messages::reply::Reply;
use crate::messages::{Query, Question};
use crate::shared::chronicle::Event;
use crate::shared::frames::next_frame;
use crate::shared::settings::ProcessUse;
use crate::shared::view::{NOT_RECEIVING, millis};

/// At most so many events are told at a time, which keeps the message short.
const EVENTS: usize = 64;

/// A question for a portrait.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ask {
    /// The newest event that is known already.
    pub since: u64,
}

/// A node at one moment.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Portrait {
    /// The moment, in microseconds of its clock.
    pub now: u64,
    /// What `status` shows.
    pub status: Status,
    /// The terms of its newest entries, the last one at the end.
    pub terms: Vec<u64>,
    /// How long ago it heard its leader; as a leader: a quorum.
    pub contact_ms: Option<u64>,
    /// How far a snapshot that comes in is, in percent.
    pub receiving: Option<u64>,
    /// How long writes have waited lately, the middle one and one in a hundred, in microseconds.
    pub write_us: Option<[u64; 2]>,
    /// The same of syncs of the log.
    pub sync_us: Option<[u64; 2]>,
    /// Connections of clients.
    pub connections: usize,
    /// Watches of clients.
    pub watches: i64,
    /// Entries applied since its start.
    pub entries: u64,
    /// Processor time used since its start, in milliseconds.
    pub cpu_ms: u64,
    /// Resident memory, in bytes.
    pub memory: u64,
    /// What has happened since.
    pub events: Vec<Event>,
}

/// Draws this node.
#[derive(Clone)]
pub struct Artist {
    /// Who knows its state.
    pub shared: Shared,
    /// Tells what its process has used.
    pub process: fn() -> ProcessUse,
}

impl Artist {
    /// This node as it is; `None` where it stops.
    pub(super) async fn draw(&self, Ask { since }: Ask) -> Option<Portrait> {
        let (sender, answer) = oneshot::channel();
        let question = Question::Status { reply: Reply::once(sender) };
        self.shared.state_machine.do_send(Query(vec![(Index(0), question)]));
        let Ok(Success::Status(status)) = answer.await.ok()?.result else { return None };
        let view = &self.shared.view;
        let metrics = &self.shared.metrics;
        let used = (self.process)();
        let receiving = view.receiving.load(Ordering::Relaxed);
        Some(Portrait {
            now: view.clock.now().0,
            status: *status,
            terms: view.raft().newest_terms.iter().map(|term| term.0).collect(),
            contact_ms: view.contact_age().map(millis),
            receiving: (receiving < NOT_RECEIVING).then_some(receiving),
            write_us: view.pulses.writes.lately(view.clock.now()),
            sync_us: view.pulses.syncs.lately(view.clock.now()),
            connections: metrics.open_connections(),
            watches: metrics.watches.get(),
            entries: metrics.applied_entries.get(),
            cpu_ms: std::time::Duration::try_from_secs_f64(used.cpu_seconds).map_or(0, millis),
            memory: used.resident_bytes.unwrap_or(0),
            events: view.chronicle.since(since, EVENTS),
        })
    }

    /// Answers another node for as long as it asks; says why it ended.
    pub(crate) async fn sit_for(
        &self,
        session: &mut Session,
        stream: &mut AggregatedMessageStream,
    ) -> String {
        loop {
            let bytes = match next_frame(session, stream).await {
                Ok(bytes) => bytes,
                Err(why) => return why,
            };
            let ask = match decode_picture(&bytes) {
                Ok(ask) => ask,
                Err(error) => return format!("a frame that does not decode: {error}"),
            };
            let Some(portrait) = self.draw(ask).await else { return "the node stops".to_owned() };
            if session.binary(encode_picture(&portrait)).await.is_err() {
                return "closed".to_owned();
            }
        }
    }
}
