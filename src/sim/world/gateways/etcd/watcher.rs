//! The client of a watch stream. It checks E2, and the part of T1 for progress reports.
//!
//! Every response with events or progress must hold exactly the watch's events from the end of the
//! previous response up to the revision in its header. This matters because clients resume from
//! that revision.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_etcd::messages::{
    Event, EventType, FilterType, KeyValue, WatchCancelRequest, WatchCreateRequest,
    WatchProgressRequest, WatchRequest, WatchResponse,
};
use quorate_protocol::types::Moment;

use super::super::faults::Faults;
use super::super::{Checked, STEP, Scene, violated};
use super::Timeline;
use super::model::is_in;
use super::requests::Draw;
use crate::coverage::Sometimes;

/// The interval of `progress_notify`, as documented. Events take the place of the next report.
const PROGRESS: Duration = Duration::from_secs(5);

const MOST_WATCHES: usize = 4;

#[derive(Default)]
pub(super) struct Watcher {
    watches: BTreeMap<i64, Watch>,
    /// The watch that was asked for, and the highest revision that the node had reported by then.
    creating: Option<(WatchCreateRequest, i64)>,
    canceling: Option<i64>,
    awaits_progress: bool,
}

struct Watch {
    request: WatchCreateRequest,
    /// The lowest revision that no response has covered.
    next: i64,
    /// The earliest and the latest time for the next periodic report.
    report_due: Option<(Moment, Moment)>,
}

impl Watcher {
    /// Draws the next request.
    pub(super) fn request(&mut self, seen: u64, scene: &mut Scene) -> WatchRequest {
        let mut request = WatchRequest::default();
        let mut draw = Draw { chance: &mut scene.chance, timeline: &scene.timeline };
        if draw.chance.percent(40) {
            self.awaits_progress = true;
            request.progress_request = Some(WatchProgressRequest {});
        } else if self.watches.len() >= MOST_WATCHES {
            // Cancel the newest watch. The oldest stay, so that they experience faults and get
            // periodic reports.
            self.canceling = self.watches.keys().last().copied();
            request.cancel_request = self.canceling.map(|watch_id| WatchCancelRequest { watch_id });
        } else {
            let (key, range_end) = draw.keys();
            let filters = [FilterType::NoPut as i32, FilterType::NoDelete as i32];
            let create = WatchCreateRequest {
                key,
                range_end,
                start_revision: if draw.chance.percent(50) { draw.revision() } else { 0 },
                progress_notify: draw.chance.percent(50),
                filters: filters.into_iter().filter(|_| draw.chance.percent(15)).collect(),
                prev_kv: draw.chance.percent(50),
                ..WatchCreateRequest::default()
            };
            self.creating = Some((create.clone(), seen.cast_signed()));
            request.create_request = Some(create);
        }
        request
    }

    pub(super) fn received(&mut self, mut response: WatchResponse, scene: &mut Scene) -> Checked {
        let revision = response.header.unwrap_or_default().revision;
        let id = response.watch_id;
        if revision > scene.timeline.now().revision {
            return violated("E2", format!("the revision of {response:?} does not exist"));
        }
        if response.created {
            return self.created(&response, revision, scene);
        }
        if id == -1 {
            self.awaits_progress = false;
            scene.coverage.hit(Sometimes::StreamProgressAsked);
            let mut watches = self.watches.values_mut();
            return watches.try_for_each(|watch| watch.advance(revision, &[], &scene.timeline));
        }
        let Some(watch) = self.watches.get_mut(&id) else {
            return violated("E2", format!("no watch waits for {response:?}"));
        };
        if response.canceled {
            let compacted = watch.next + 1..=scene.timeline.now().compacted;
            if compacted.contains(&response.compact_revision) {
                scene.coverage.hit(Sometimes::StreamWatchCompacted);
            } else if self.canceling != Some(id) {
                return violated("E2", format!("a watch at {} ends: {response:?}", watch.next));
            }
            self.watches.remove(&id);
            return Ok(());
        }
        watch.time_report(response.events.is_empty(), scene)?;
        // The oracle does not know the order within a revision.
        let entry = |event: &Event| event.kv.clone().unwrap_or_default();
        for events in
            response.events.chunk_by_mut(|a, b| entry(a).mod_revision == entry(b).mod_revision)
        {
            events.sort_by_key(|event| entry(event).key);
        }
        watch.advance(revision, &response.events, &scene.timeline)
    }

    fn created(&mut self, response: &WatchResponse, revision: i64, scene: &Scene) -> Checked {
        let id = response.watch_id;
        let is_new = !response.canceled && !self.watches.contains_key(&id);
        let Some((request, seen)) = self.creating.take().filter(|_| is_new) else {
            return violated("E2", format!("no request explains {response:?}"));
        };
        let next = if request.start_revision == 0 { revision + 1 } else { request.start_revision };
        if request.start_revision == 0 && next <= seen {
            return violated("E2", format!("a watch from now starts at {next}, not after {seen}"));
        }
        // Faults delay messages, and a watch that starts in the future gets no reports yet.
        let is_timed = request.progress_notify && scene.faults == Faults::None;
        let due = scene.now + PROGRESS;
        let report_due = (is_timed && next <= revision + 1).then_some((due, due));
        self.watches.insert(id, Watch { request, next, report_due });
        Ok(())
    }

    pub(super) fn no_report_is_late(&self, scene: &Scene) -> Checked {
        let mut due = self.watches.values().filter_map(|watch| watch.report_due);
        if due.any(|(_, latest)| scene.now > latest + STEP) {
            return violated("T1", "a watch gets no progress report".to_owned());
        }
        Ok(())
    }

    /// Checks that the stream has received all events up to its node's `revision`.
    pub(super) fn at_end(&self, revision: i64, timeline: &Timeline) -> Checked {
        for watch in self.watches.values() {
            if let Some(event) = watch.events_until(revision, timeline).first() {
                return violated("E2", format!("{:?} never gets {event:?}", watch.request));
            }
        }
        let is_reached = revision == timeline.now().revision
            && self.watches.values().all(|watch| watch.next <= revision + 1);
        if self.creating.is_some() || self.awaits_progress && is_reached {
            return violated("E2", "a request of a stream is never answered".to_owned());
        }
        Ok(())
    }
}

impl Watch {
    fn advance(&mut self, revision: i64, events: &[Event], timeline: &Timeline) -> Checked {
        let mut expected = self.events_until(revision, timeline);
        // An event lacks its previous entry if that was compacted before the event was sent.
        for (event, wanted) in events.iter().zip(&mut expected) {
            let at = event.kv.as_ref().map_or(0, |entry| entry.mod_revision);
            wanted.prev_kv.take_if(|_| event.prev_kv.is_none() && at <= timeline.now().compacted);
        }
        if revision + 1 < self.next || events != expected {
            let Self { request, next, .. } = self;
            let what = format!(
                "from {next} to {revision}, {request:?}\ngets {events:?}\ninstead of {expected:?}"
            );
            return violated("E2", what);
        }
        self.next = revision + 1;
        Ok(())
    }

    fn events_until(&self, last: i64, timeline: &Timeline) -> Vec<Event> {
        let WatchCreateRequest { key: first, range_end, filters, prev_kv, .. } = &self.request;
        let mut events = Vec::new();
        for revision in self.next..=last {
            let before = timeline.keys_at(revision - 1);
            let after = timeline.keys_at(revision);
            let keys = before.keys().chain(after.keys());
            let changed = keys.filter(|key| before.get(*key) != after.get(*key));
            for key in changed.filter(|key| is_in(key, first, range_end)).collect::<BTreeSet<_>>() {
                let gone =
                    KeyValue { key: key.clone(), mod_revision: revision, ..Default::default() };
                let (kind, filter, kv) = match after.get(key) {
                    Some(entry) => (EventType::Put, FilterType::NoPut, entry.clone()),
                    None => (EventType::Delete, FilterType::NoDelete, gone),
                };
                if !filters.contains(&(filter as i32)) {
                    let prev_kv = before.get(key).filter(|_| *prev_kv).cloned();
                    events.push(Event { r#type: kind as i32, kv: Some(kv), prev_kv });
                }
            }
        }
        events
    }

    fn time_report(&mut self, is_report: bool, scene: &mut Scene) -> Checked {
        let now = scene.now;
        if is_report && !self.request.progress_notify {
            return violated("E2", "a watch gets a report that it did not ask for".to_owned());
        }
        let Some((earliest, latest)) = &mut self.report_due else { return Ok(()) };
        if !is_report {
            *latest = now + PROGRESS * 2;
            return Ok(());
        }
        if now < *earliest {
            return violated("T1", "a watch gets a progress report early".to_owned());
        }
        scene.coverage.hit(Sometimes::StreamProgressOnTime);
        *earliest = now + PROGRESS;
        *latest = now + PROGRESS;
        Ok(())
    }
}
