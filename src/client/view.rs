//! A local copy of a range that is updated in the background.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::wire::client::{ErrorCode, Events, KeyRange, KeyValue};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::owned_task::Task;
use crate::range_mirror::{Entries, apply, load};
use crate::runtime::sleep;
use crate::{Client, Error};

/// How often a node confirms that the view is current, in milliseconds.
const PROGRESS_MS: u64 = 500;

/// The pause after a failure.
const PAUSE: Duration = Duration::from_millis(200);

const NOT_READY: &str = "the view has not read its range yet: await `ready()` first";

/// A local copy of a range, kept current by a background task. Reading it sends no request. It is
/// cheap to clone, and the task ends when the last clone is dropped.
///
/// ```no_run
/// # async fn example(client: &quorate_client::Client) -> Result<(), quorate_client::Error> {
/// let mut services = client.view("services/");
/// services.ready().await?;
/// loop {
///     for (name, address) in services.entries().iter() {
///         println!("{name:?}: {}", address.text().unwrap_or("?"));
///     }
///     services.changed().await;
/// }
/// # }
/// ```
///
/// # Guarantees
/// * The view holds exactly the range as it was at [`revision`](Self::revision). It never shows
///   part of a revision, and skips changes only if the history has dropped them.
/// * The view survives lost connections and failed nodes. If the changes that it needs have been
///   compacted, it reads the range again.
///
/// # Limits
/// The view lags slightly, so a write appears a moment after it completes. While disconnected, the
/// view keeps its last contents, and [`age`](Self::age) says how old they are.
#[derive(Clone, Debug)]
pub struct View {
    keys: KeyRange,
    state: watch::Receiver<ViewState>,
    _task: Arc<Task>,
}

#[derive(Debug, Default)]
struct ViewState {
    entries: Arc<Entries>,
    revision: u64,
    /// When the view was last known to be current; `None` before the first read.
    current: Option<Instant>,
    /// Why the newest read failed.
    failure: Option<Error>,
}

impl Client {
    /// Returns a local copy of a range that is updated in the background. A string means all keys
    /// with that prefix.
    ///
    /// Use this to look up current values, from any number of tasks. To learn which keys changed,
    /// use [`Store::follow`](crate::Store::follow).
    #[must_use]
    pub fn view(&self, keys: impl Into<KeyRange>) -> View {
        let keys = keys.into();
        let (sender, state) = watch::channel(ViewState::default());
        let task = Task::spawn(self.runtime(), keep_current(self.clone(), keys.clone(), sender));
        View { keys, state, _task: Arc::new(task) }
    }
}

impl View {
    /// Waits until the range has been read. Keeps waiting while no node is reachable.
    ///
    /// # Errors
    /// If the range cannot be read and retrying would not help.
    pub async fn ready(&self) -> Result<(), Error> {
        let is_settled = |state: &ViewState| {
            state.current.is_some()
                || state.failure.as_ref().is_some_and(|error| !error.may_retry())
        };
        let mut state = self.state.clone();
        let settled = state.wait_for(is_settled).await.map_err(|_| crate::error::stopped(false))?;
        match &settled.failure {
            Some(error) if settled.current.is_none() => Err(error.clone()),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the current entries without copying them. Later changes do not affect the result.
    ///
    /// # Panics
    /// Before the view is [ready](Self::ready), which [`age`](Self::age) shows without waiting.
    #[must_use]
    pub fn entries(&self) -> Arc<BTreeMap<Bytes, KeyValue>> {
        assert!(self.age().is_some(), "{NOT_READY}");
        Arc::clone(&self.state.borrow().entries)
    }

    /// The entry of a key, or `None` if the key does not exist.
    ///
    /// # Panics
    /// If the view cannot know that; see [`try_get`](Self::try_get).
    #[must_use]
    #[track_caller]
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<KeyValue> {
        match self.try_get(key) {
            Ok(entry) => entry,
            Err(error) => panic!("{error}"),
        }
    }

    /// Like [`get`](Self::get), for a key or a view that the program is not sure of.
    ///
    /// # Errors
    /// `bad_request` for a key outside the view's range. Before the view is [ready](Self::ready),
    /// the error of its last read, or [`Error::Unreachable`].
    pub fn try_get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        let key = key.as_ref();
        if key < self.keys.start().as_ref()
            || self.keys.end().is_some_and(|end| key >= end.as_ref())
        {
            let text = format!("\"{}\" is outside the range of this view", key.escape_ascii());
            return Err(Error::refused(ErrorCode::BadRequest, &text));
        }
        let state = self.state.borrow();
        if state.current.is_none() {
            let unread = || Error::Unreachable { reason: NOT_READY.to_owned() };
            return Err(state.failure.clone().unwrap_or_else(unread));
        }
        Ok(state.entries.get(key).cloned())
    }

    /// The revision that the view shows, or 0 before it is ready.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.state.borrow().revision
    }

    /// How long ago a node in contact with the cluster confirmed that the view is current. This is
    /// under about a second unless the client is disconnected. `None` before the view is ready.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        self.state.borrow().current.map(|at| at.elapsed())
    }

    /// Waits for the next change, or fails if no change can come because the client has stopped.
    pub(crate) async fn next_change(&mut self) -> Result<(), Error> {
        self.ready().await?;
        self.state.changed().await.map_err(|_| crate::error::stopped(false))
    }

    /// Waits until entries have changed since this was last called, or since the view was made.
    pub async fn changed(&mut self) {
        loop {
            if self.state.changed().await.is_err() {
                // The runtime of the task is gone, and nothing will change any more.
                std::future::pending::<()>().await;
            }
            // Before the first read, a notification means only that a read has failed.
            if self.state.borrow().current.is_some() {
                return;
            }
        }
    }
}

async fn keep_current(client: Client, keys: KeyRange, state: watch::Sender<ViewState>) {
    loop {
        let mut watching = match load(&client, &keys, PROGRESS_MS).await {
            Ok((entries, revision, watching)) => {
                state.send_if_modified(|state| state.replace(entries, revision));
                watching
            }
            Err(error) => {
                log::info!("a view is not current: {error}");
                state.send_if_modified(|state| {
                    state.failure = Some(error);
                    state.current.is_none()
                });
                sleep(PAUSE).await;
                continue;
            }
        };
        // An error ends the watch, and the outer loop reads the range again.
        while let Ok(events) = watching.next().await {
            state.send_if_modified(|state| state.advance(events));
        }
    }
}

/// Both methods return whether the entries changed.
impl ViewState {
    fn replace(&mut self, entries: Entries, revision: u64) -> bool {
        let has_changed = self.current.is_none() || *self.entries != entries;
        let entries = Arc::new(entries);
        let current = Some(Instant::now());
        *self = Self { entries, revision, current, failure: None };
        has_changed
    }

    fn advance(&mut self, events: Events) -> bool {
        self.current = Some(Instant::now());
        self.revision = self.revision.max(events.revision);
        // The map is copied only if a caller still holds the previous version.
        !events.events.is_empty() && !apply(Arc::make_mut(&mut self.entries), events).is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Event, EventKind};

    fn entry(key: &'static str, mod_revision: u64) -> KeyValue {
        let key = key.into();
        let value = "x".into();
        KeyValue { key, value, create_revision: 1, mod_revision, version: 1, lease: 0 }
    }

    #[test]
    fn a_copy_stays_as_it_was_and_progress_is_no_change() {
        let mut state = ViewState::default();
        let entries = Entries::from([("a".into(), entry("a", 5))]);
        assert!(state.replace(entries.clone(), 5));
        assert!(!state.replace(entries, 6), "it was read again and is the same");
        assert!(!state.advance(Events { revision: 9, events: Vec::new() }));
        let before = Arc::clone(&state.entries);
        let put = Event { kind: EventKind::Put, entry: entry("b", 10), previous: None };
        assert!(state.advance(Events { revision: 10, events: vec![put] }));
        assert_eq!((before.len(), state.entries.len(), state.revision), (1, 2, 10));
    }
}
