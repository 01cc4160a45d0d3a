//! Portraits of all nodes, as long as somebody looks at them. This node asks each other one four times
//! a second, over a connection of its own, and learns from the answers how its clock goes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use quorate_core::types::NodeId;
use quorate_core::wire::peer::{decode_picture, encode_picture};
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite::Message;

use super::portrait::{Artist, Ask, Portrait};
use super::stage::{PROOF, Stage};
use crate::peer::dial::{Dial, Dialler};
use crate::peer::link::{Socket, connect};
use crate::shared::chronicle::Event;
use crate::shared::view::millis;

/// How often nodes are drawn.
pub(super) const PAUSE: Duration = Duration::from_millis(250);
/// Who does not answer within this time is asked anew.
const PATIENCE: Duration = Duration::from_secs(2);
/// So many events of each node are kept.
const KEPT: usize = 4_096;
/// So many people look at a time.
const MOST: usize = 16;

/// The portraits.
#[derive(Clone)]
pub struct Gallery(Arc<Rooms>);

struct Rooms {
    artist: Artist,
    dialler: Dialler,
    stage: Option<Stage>,
    hung: Mutex<Hung>,
}

#[derive(Default)]
struct Hung {
    visitors: usize,
    frames: BTreeMap<NodeId, Frame>,
    /// What the playground proves.
    proof: Option<String>,
}

/// What is known of one node.
#[derive(Clone, Default)]
pub(super) struct Frame {
    pub(super) portrait: Option<Portrait>,
    /// Why there is nothing newer.
    pub(super) away: Option<String>,
    /// Microseconds for a question and its answer.
    pub(super) trip: u64,
    /// How far its clock is ahead of this node's, in microseconds, and how sure that is.
    ahead: i64,
    doubt: u64,
    pub(super) events: VecDeque<Event>,
}

/// Somebody who looks; until it is dropped.
pub(super) struct Visitor(Gallery);

impl Drop for Visitor {
    fn drop(&mut self) {
        self.0.hung().visitors -= 1;
    }
}

impl Gallery {
    /// Empty, until somebody looks.
    #[must_use]
    pub fn new(artist: Artist, dialler: Dialler) -> Self {
        let stage = dialler.settings.playground.clone().map(Stage);
        Self(Arc::new(Rooms { artist, dialler, stage, hung: Mutex::default() }))
    }

    fn hung(&self) -> MutexGuard<'_, Hung> {
        self.0.hung.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets somebody in; `None` where there is no room.
    pub(super) fn enter(&self) -> Option<Visitor> {
        let mut hung = self.hung();
        if hung.visitors == MOST {
            return None;
        }
        hung.visitors += 1;
        if hung.visitors == 1 {
            drop(actix_rt::spawn(self.clone().keep_up()));
        }
        Some(Visitor(self.clone()))
    }

    /// All nodes, as they were seen last.
    pub(super) fn frames(&self) -> BTreeMap<NodeId, Frame> {
        self.hung().frames.clone()
    }

    /// The playground that this node is a part of.
    pub(crate) fn stage(&self) -> Option<&Stage> {
        self.0.stage.as_ref()
    }

    /// What the playground proves, as of now.
    pub(super) fn proof(&self) -> Option<String> {
        self.hung().proof.clone()
    }

    /// For how long, in milliseconds, a leader may be silent before others ask for votes.
    pub(super) fn election_timeout(&self) -> u64 {
        millis(self.0.dialler.settings.raft.election_timeout)
    }

    fn is_visited(&self) -> bool {
        self.hung().visitors > 0
    }

    /// Draws this node, and sees to it that each other one is drawn.
    async fn keep_up(self) {
        let mut drawing = BTreeMap::new();
        let own = self.0.dialler.settings.id;
        while self.is_visited() {
            let since = self.hung().frames.get(&own).map_or(0, Frame::last_event);
            if let Some(portrait) = self.0.artist.draw(Ask { since }).await {
                self.hung().frames.entry(own).or_default().hang(portrait, 0, 0);
            }
            if let Some(stage) = &self.0.stage {
                let proof = stage.say(PROOF).await.ok();
                self.hung().proof = proof;
            }
            let members = self.0.dialler.view.membership().1.members;
            drawing.retain(|id, task: &mut tokio::task::JoinHandle<()>| {
                let stays = members.iter().any(|member| member.id == *id);
                if !stays {
                    task.abort();
                }
                stays
            });
            self.hung().frames.retain(|id, _| members.iter().any(|member| member.id == *id));
            for member in members.into_iter().filter(|member| member.id != own) {
                drawing.entry(member.id).or_insert_with(|| {
                    let dial = self.0.dialler.picture(member.id, member.peer);
                    actix_rt::spawn(self.clone().draw_other(dial))
                });
            }
            sleep(PAUSE).await;
        }
        drawing.into_values().for_each(|task| task.abort());
        self.hung().frames.clear();
    }

    async fn draw_other(self, mut dial: Dial) {
        loop {
            let why = match connect(&mut dial, PATIENCE).await {
                Ok(mut socket) => self.look_at(dial.peer, &mut socket).await,
                Err(error) => error.why,
            };
            self.hung().frames.entry(dial.peer).or_default().away = Some(why);
            sleep(PAUSE).await;
            dial.follow_address();
        }
    }

    /// Asks a node again and again; says why it ended.
    async fn look_at(&self, peer: NodeId, socket: &mut Socket) -> String {
        loop {
            let since = self.hung().frames.get(&peer).map_or(0, Frame::last_event);
            let asked = self.0.dialler.view.clock.now().0;
            let answer = timeout(PATIENCE, ask(socket, Ask { since })).await;
            let portrait = match answer {
                Ok(Ok(portrait)) => portrait,
                Ok(Err(why)) => return why,
                Err(_) => return "no answer".to_owned(),
            };
            let answered = self.0.dialler.view.clock.now().0;
            self.hung().frames.entry(peer).or_default().hang(portrait, asked, answered);
            sleep(PAUSE).await;
        }
    }
}

async fn ask(socket: &mut Socket, ask: Ask) -> Result<Portrait, String> {
    let sent = socket.send(Message::Binary(encode_picture(&ask))).await;
    sent.map_err(|error| error.to_string())?;
    loop {
        match socket.next().await {
            Some(Ok(Message::Binary(bytes))) => return decode_picture(&bytes),
            Some(Ok(Message::Ping(_) | Message::Pong(_))) => {}
            Some(Ok(_)) | None => return Err("closed".to_owned()),
            Some(Err(error)) => return Err(error.to_string()),
        }
    }
}

impl Frame {
    fn last_event(&self) -> u64 {
        self.events.back().map_or(0, |event| event.number)
    }

    /// A portrait that was asked for and answered at these times of this node's clock.
    fn hang(&mut self, mut portrait: Portrait, asked: u64, answered: u64) {
        if self.portrait.as_ref().is_some_and(|known| portrait.now < known.now) {
            // It was started anew: its clock is another one, and so are its events' numbers.
            *self = Self::default();
        }
        let trip = answered - asked;
        // The shorter the way, the surer its middle. What is known grows old with the clocks' drift.
        self.doubt += 100;
        if answered > 0 && (self.portrait.is_none() || trip / 2 <= self.doubt) {
            let middle = asked + trip / 2;
            self.ahead = portrait.now.cast_signed().saturating_sub(middle.cast_signed());
            self.doubt = trip / 2;
        }
        self.trip = trip;
        self.events.extend(portrait.events.drain(..));
        let surplus = self.events.len().saturating_sub(KEPT);
        self.events.drain(..surplus);
        self.portrait = Some(portrait);
        self.away = None;
    }

    /// A moment of its clock as one of this node's.
    pub(super) fn here(&self, at: u64) -> u64 {
        at.saturating_add_signed(-self.ahead)
    }
}
