//! Wakes the streams when something happens that may end them. One timer serves all streams of a
//! thread, and runs only while there are any.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use quorate_actors::runtime::{supervisor, tasks};
use quorate_raft::Inability;
use tokio::sync::watch::{Receiver, Sender};
use tokio::time::{Instant, sleep};

use crate::etcd::Api;

const INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Conditions {
    pub(super) is_stopping: bool,
    /// No write has reached this node for a long time.
    pub(super) lacks_leader: bool,
    /// The cause of `lacks_leader` is this node's disk, and other nodes are known to make progress.
    /// Or a thread that every write needs is stuck.
    pub(super) is_left_behind: bool,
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
    // Streams notice only changes, so clear the conditions. Any condition that still holds is then
    // sent again.
    monitor.sender.send_if_modified(|conditions| {
        conditions.is_stopping = false;
        conditions.lacks_leader = false;
        conditions.is_left_behind = false;
        false
    });
    monitor.sender.subscribe()
}

async fn run(api: Rc<Api>) {
    let monitor = &api.monitor;
    let node_status = &api.node_status;
    let mut had_leader = Instant::now();
    while monitor.sender.receiver_count() > 0 {
        if node_status.is_kept_up() {
            had_leader = Instant::now();
        }
        let lacks_leader = had_leader.elapsed() >= api.stream_patience();
        let is_left_behind =
            lacks_leader && node_status.raft().inability.is_some_and(Inability::is_hang);
        let now = Conditions {
            is_stopping: node_status.shutdown_stage.is_leaving(),
            lacks_leader,
            is_left_behind: is_left_behind || supervisor::refusal().is_some(),
            token_changes: api.gateway.authenticator.access_changes(),
        };
        monitor.sender.send_if_modified(|known| std::mem::replace(known, now) != now);
        sleep(INTERVAL).await;
    }
    monitor.is_running.set(false);
}
