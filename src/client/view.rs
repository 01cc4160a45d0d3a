//! A map that keeps itself current.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::wire::client::{Events, KeyRange, KeyValue};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::following::{Entries, apply, load};
use crate::task::Task;
use crate::{Client, Error};

/// How often a node confirms that the view is current, in milliseconds.
const PROGRESS_MS: u64 = 500;

/// The pause behind a failure.
const PAUSE: Duration = Duration::from_millis(200);

/// What a range holds, kept current by a task of its own: reading it asks nobody. Cheap to clone; the task ends with
/// the last clone.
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
/// # What it guarantees
/// * It holds the range as it was at [`revision`](Self::revision), whole: nothing of a revision is missing, and no
///   change is left out between the first read and those behind it.
/// * It goes on by itself when connections and nodes are lost. Where the nodes do not keep the changes that it lacks,
///   it reads the range again.
///
/// # What it cannot
/// Be as new as a read: what was just written comes a moment later. While it is cut off it shows what it had, and
/// [`age`](Self::age) tells since when.
#[derive(Clone, Debug)]
pub struct View {
    state: watch::Receiver<State>,
    _task: Arc<Task>,
}

#[derive(Debug, Default)]
struct State {
    entries: Arc<Entries>,
    revision: u64,
    /// When it was current; `None` before the first read.
    current: Option<Instant>,
    /// Why the newest read failed.
    failure: Option<Error>,
}

impl Client {
    /// A map of a range that keeps itself current; a text stands for the keys that begin so.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    #[must_use]
    pub fn view(&self, keys: impl Into<KeyRange>) -> View {
        let (sender, state) = watch::channel(State::default());
        let task = Task::spawn(keep(self.clone(), keys.into(), sender));
        View { state, _task: Arc::new(task) }
    }
}

impl View {
    /// Waits until it holds what is there; for as long as no node can be reached.
    ///
    /// # Errors
    /// Why the range cannot be read, where that will not pass by itself.
    pub async fn ready(&self) -> Result<(), Error> {
        let is_told = |state: &State| {
            state.current.is_some()
                || state.failure.as_ref().is_some_and(|error| !error.may_retry())
        };
        let mut state = self.state.clone();
        let told = state.wait_for(is_told).await.map_err(|_| crate::handle::stopped(false))?;
        match &told.failure {
            Some(error) if told.current.is_none() => Err(error.clone()),
            Some(_) | None => Ok(()),
        }
    }

    /// All entries, as they are now; later changes do not reach this copy, which costs nothing.
    #[must_use]
    pub fn entries(&self) -> Arc<BTreeMap<Bytes, KeyValue>> {
        Arc::clone(&self.state.borrow().entries)
    }

    /// The entry of a key.
    #[must_use]
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<KeyValue> {
        self.state.borrow().entries.get(key.as_ref()).cloned()
    }

    /// The revision that it shows; 0 before it is ready.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.state.borrow().revision
    }

    /// How long ago a node that was in touch with the cluster told the newest; less than about a second, unless it is
    /// cut off. `None` before it is ready.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        self.state.borrow().current.map(|at| at.elapsed())
    }

    /// Waits until entries have changed since this was last called, or since the view was made.
    pub async fn changed(&mut self) {
        loop {
            if self.state.changed().await.is_err() {
                // The runtime of the task is gone, and nothing will change any more.
                std::future::pending::<()>().await;
            }
            // Before the first read there are only failures.
            if self.state.borrow().current.is_some() {
                return;
            }
        }
    }
}

async fn keep(client: Client, keys: KeyRange, state: watch::Sender<State>) {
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
        // After an error there is nothing more: the range is read again.
        while let Ok(events) = watching.next().await {
            state.send_if_modified(|state| state.advance(events));
        }
    }
}

/// Both tell whether entries have changed.
impl State {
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
        // Copied only where somebody still has the entries from before.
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
        let mut state = State::default();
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
