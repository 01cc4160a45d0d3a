//! Wakes the streams when something happens that may end them. One timer serves all streams of a
//! thread, and runs only while there are any.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use quorate_actors::runtime::tasks;
use tokio::sync::watch::{Receiver, Sender};
use tokio::time::{Instant, sleep};

use crate::etcd::Api;
use crate::etcd::leader::ELECTION_TIMEOUTS;

const INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Conditions {
    pub(super) is_stopping: bool,
    pub(super) lacks_leader: bool,
    token_changes: u64,
}

#[derive(Default)]
pub(in crate::etcd) struct Monitor {
    sender: Sender<Conditions>,
    is_running: Cell<bool>,
}

pub(super) fn subscribe(api: &Rc<Api>) -> Receiver<Conditions> {
    let monitor = &api.monitor;
    if !monitor.is_running.replace(true) {
        monitor.sender.send_replace(Conditions::default());
        tasks::spawn(run(Rc::clone(api)));
    }
    // Streams hear only of changes, so have a lasting condition announced again.
    monitor.sender.send_if_modified(|conditions| {
        conditions.is_stopping = false;
        conditions.lacks_leader = false;
        false
    });
    monitor.sender.subscribe()
}

async fn run(api: Rc<Api>) {
    let monitor = &api.monitor;
    let view = &api.gateway.view;
    let patience = api.settings.raft.election_timeout * ELECTION_TIMEOUTS;
    let mut had_leader = Instant::now();
    while monitor.sender.receiver_count() > 0 {
        if view.is_kept_up() {
            had_leader = Instant::now();
        }
        let now = Conditions {
            is_stopping: view.departure.is_leaving(),
            lacks_leader: had_leader.elapsed() >= patience,
            token_changes: view.access.changes(),
        };
        monitor.sender.send_if_modified(|known| std::mem::replace(known, now) != now);
        sleep(INTERVAL).await;
    }
    monitor.is_running.set(false);
}
