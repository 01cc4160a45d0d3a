//! A node's first thread, and how callers, async or blocking, learn that it has ended.
//!
//! A failed node reports its reason at once, but is gone only when it has closed its files.

use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_actors::runtime::fatal::{ShutdownHandle, attempt};
use quorate_sync::{Mutex, Published};
use tokio::sync::watch;

use crate::lifecycle::{self, Owner};
use crate::{Config, Ended, Error, ErrorKind};

/// How long to wait for a node that is dropped or has failed. A disk that hangs must not hang the
/// program.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct End {
    /// Why the node ended. It sends and acknowledges nothing once this is set.
    pub(crate) reason: watch::Sender<Option<Ended>>,
    stage: watch::Sender<Stage>,
    /// The thread, until it is joined.
    thread: Mutex<Option<JoinHandle<()>>>,
    /// Wakes the callers of [`Self::block`]. It has no lock, because Raft's thread may report a failure.
    blocked: Published<Vec<mpsc::Sender<()>>>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    #[default]
    Present,
    /// The node has failed and not closed its files in time, so nobody waits for it any longer.
    Stuck,
    Gone,
}

impl End {
    /// Starts the node's first thread.
    pub(crate) fn of_new_node(config: Config, mut owner: Owner) -> Result<Arc<Self>, Error> {
        let end = Arc::new(Self::default());
        let own = Arc::clone(&end);
        let live = move || {
            let on_halt = Arc::clone(&own);
            let shutdown = ShutdownHandle::begin(move |halted| on_halt.fail(Ended::of(&halted)));
            let lived =
                attempt(|| lifecycle::live(&config, &mut owner, &shutdown)).unwrap_or(Ok(()));
            shutdown.await_report();
            if own.reason.borrow().is_none() {
                own.reason.send_replace(Some(lifecycle::outcome(&lived, &owner)));
            }
            own.advance(Stage::Gone);
        };
        let thread = std::thread::Builder::new().name("quorate-node".to_owned()).spawn(live);
        let thread = thread.map_err(|error| {
            Error::new(ErrorKind::Internal, "server", format!("cannot start a thread: {error}"))
        })?;
        *end.thread.lock() = Some(thread);
        Ok(end)
    }

    /// Records the reason, and limits the wait for the node's threads. Any of them may hang.
    fn fail(self: &Arc<Self>, reason: Ended) {
        self.reason.send_replace(Some(reason));
        let end = Arc::clone(self);
        let limit = move || {
            end.block();
            end.advance(Stage::Stuck);
        };
        let timer = std::thread::Builder::new().name("quorate-end".to_owned());
        // Without unwinding, the failing thread never closes its files.
        if cfg!(panic = "abort") || timer.spawn(limit).is_err() {
            self.advance(Stage::Stuck);
        }
    }

    fn advance(&self, to: Stage) {
        self.stage.send_modify(|stage| *stage = to.max(*stage));
        self.blocked.get().iter().for_each(|caller| _ = caller.send(()));
    }

    /// Waits until the node has ended, even if it still has its files.
    pub(crate) async fn await_reason(&self) -> Ended {
        let mut changes = self.reason.subscribe();
        let ended = changes.wait_for(Option::is_some).await.ok().and_then(|ended| ended.clone());
        ended.expect("the sender is in `self`")
    }

    /// Waits until the node is gone or stuck.
    pub(crate) async fn wait(&self) -> Ended {
        drop(self.stage.subscribe().wait_for(|stage| *stage != Stage::Present).await);
        self.join();
        self.await_reason().await
    }

    /// Blocks until the node is gone or stuck, for at most [`TIMEOUT`]. Returns whether it is gone.
    pub(crate) fn block(&self) -> bool {
        let (wake, woken) = mpsc::channel();
        // Register first, so that no change is missed.
        self.blocked.update(|callers| callers.push(wake.clone()));
        if *self.stage.borrow() == Stage::Present {
            let _ = woken.recv_timeout(TIMEOUT);
        }
        self.join()
    }

    /// Takes only a moment, because reporting `Gone` is the last thing that the thread does.
    fn join(&self) -> bool {
        let mut thread = self.thread.lock();
        let is_gone = *self.stage.borrow() == Stage::Gone;
        drop(thread.take_if(|_| is_gone).map(JoinHandle::join));
        is_gone
    }
}
