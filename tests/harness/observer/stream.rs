//! A watch of etcd's API that stays with one member, and resumes as etcd's clients do.

use std::sync::Arc;
use std::time::Duration;

use quorate_etcd::messages::{WatchCreateRequest, WatchRequest, WatchResponse};
use quorate_protocol::wire::client::{Event, EventKind, Events};
use quorate_sync::{Mutex, MutexGuard};

use super::EMPTY;
use crate::etcd::{Member, translate};
use crate::grpc::WATCH;

/// The pause before a broken stream is opened again.
const PAUSE: Duration = Duration::from_millis(20);

pub(super) struct Stream {
    member: Member,
    received: Mutex<Received>,
}

struct Received {
    /// The member has sent all events up to this revision, as an event or a progress report shows.
    reached: u64,
    events: Vec<Event>,
    failure: Option<String>,
}

impl Stream {
    pub(super) fn new(member: Member) -> Self {
        let received = Received { reached: EMPTY, events: Vec::new(), failure: None };
        Self { member, received: Mutex::new(received) }
    }

    /// Ends only if the member sends something wrong.
    pub(super) async fn run(self: Arc<Self>) {
        loop {
            if let Ok(mut call) = self.member.start(WATCH, &self.request()).await {
                while let Ok(response) = call.try_next().await {
                    let mut received = self.received();
                    if let Err(failure) = received.take(&response) {
                        received.failure = Some(failure);
                        return;
                    }
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    pub(super) fn reached(&self) -> u64 {
        self.received().reached
    }

    /// How the events up to `revision` differ from these changes, if they do.
    pub(super) fn difference(&self, changes: &[Events], revision: u64) -> Option<String> {
        let difference = self.received().difference(changes, revision)?;
        Some(format!("etcd's watch at node {}: {difference}", self.member.id))
    }

    fn request(&self) -> WatchRequest {
        let create = WatchCreateRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            start_revision: self.reached().cast_signed() + 1,
            progress_notify: true,
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        WatchRequest { create_request: Some(create), ..WatchRequest::default() }
    }

    fn received(&self) -> MutexGuard<'_, Received> {
        self.received.lock()
    }
}

impl Received {
    /// The events of one revision must come in one response, and never after its progress report.
    fn take(&mut self, response: &WatchResponse) -> Result<(), String> {
        if response.canceled {
            return Err(format!("it was canceled after revision {}: {response:?}", self.reached));
        }
        let before = self.reached;
        for event in response.events.iter().map(translate::event) {
            self.reached = event.entry.mod_revision;
            if self.reached <= before {
                return Err(format!("it had reached revision {before}, and then sent {event:?}"));
            }
            self.events.push(event);
        }
        if response.events.is_empty() && !response.created {
            self.reached = before.max(translate::revision(response.header));
        }
        Ok(())
    }

    fn difference(&self, changes: &[Events], revision: u64) -> Option<String> {
        if self.failure.is_some() {
            return self.failure.clone();
        }
        let is_due = |event: &Event| event.entry.mod_revision <= revision;
        let mut sent = self.events.iter().filter(|event| is_due(event)).cloned();
        let mut due =
            changes.iter().flat_map(|change| &change.events).map(as_in_etcd).filter(is_due);
        loop {
            match (sent.next(), due.next()) {
                (None, None) => return None,
                (sent, due) if sent == due => {}
                (sent, due) => return Some(format!("it sent {sent:?} instead of {due:?}")),
            }
        }
    }
}

/// etcd's events do not name the lease whose end deleted a key.
fn as_in_etcd(event: &Event) -> Event {
    let mut event = event.clone();
    if event.kind == EventKind::Delete {
        event.entry.lease = 0;
    }
    event
}

#[cfg(test)]
mod tests {
    use quorate_etcd::messages::{self, KeyValue, ResponseHeader};

    use super::*;

    /// A response with a put at each of the revisions, or a progress report for revision 3.
    fn response(revisions: &[i64]) -> WatchResponse {
        let put = |revision: &i64| messages::Event {
            kv: Some(KeyValue { mod_revision: *revision, ..KeyValue::default() }),
            ..messages::Event::default()
        };
        let events = revisions.iter().map(put).collect();
        WatchResponse { header: Some(ResponseHeader::at(3)), events, ..WatchResponse::default() }
    }

    /// Revisions 2 and 4 have one event each, and revision 3 has two.
    fn is_accepted(responses: &[&[i64]]) -> bool {
        let mut received = Received { reached: EMPTY, events: Vec::new(), failure: None };
        let events = response(&[2, 3, 3, 4]).events.iter().map(translate::event).collect();
        responses.iter().all(|revisions| received.take(&response(revisions)).is_ok())
            && received.difference(&[Events { revision: 4, events }], 4).is_none()
    }

    #[test]
    fn a_missing_repeated_split_or_late_event_is_noticed() {
        assert!(is_accepted(&[&[2, 3, 3], &[], &[4]]));
        assert!(!is_accepted(&[&[2], &[4]]));
        assert!(!is_accepted(&[&[2, 3, 3]]));
        assert!(!is_accepted(&[&[2, 2, 3, 3, 4]]));
        assert!(!is_accepted(&[&[2, 3], &[3, 4]]));
        assert!(!is_accepted(&[&[2], &[], &[3, 3, 4]]));
    }
}
