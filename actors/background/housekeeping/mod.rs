//! The jobs that a node does every second. They are divided among threads by what they wait for, so
//! that a file which does not answer stops only the jobs of one thread.
//!
//! | thread | jobs | waits for |
//! |---|---|---|
//! | `checkup` | checks the data directory, and then saves the event log and the notes | that directory |
//! | `reload` | reloads certificates, keys and secrets, and checks that the node could restart | their files |
//! | `recovery` | answers `quorate auth recover` | its request file, and the cluster |
//! | `alarms` | checks the tokens' shares, and logs the alarms | the state's lock |

use std::sync::Arc;
use std::time::Duration;

use crate::gateway::Gateway;
use crate::node_status::NodeStatus;
use crate::runtime::tasks;

mod alarm_log;
mod damaged_values;
mod data_directory;
mod node_files;
mod own_names;
mod reload;
mod token_recovery;
mod token_shares;

pub(crate) use data_directory::Finish;
pub use node_files::{NodeFiles, Notes, Reloaded};

const INTERVAL: Duration = Duration::from_secs(1);

/// Starts the threads.
pub(crate) fn start(
    files: Arc<dyn NodeFiles>,
    gateway: &Arc<Gateway>,
    node_status: &Arc<NodeStatus>,
) -> Finish {
    let finish = data_directory::start(
        Arc::clone(&files),
        Arc::clone(node_status),
        Arc::clone(&gateway.state),
    );
    tasks::spawn(own_names::watch(Arc::clone(&files), Arc::clone(node_status)));
    let mut reloader = reload::Reloader::new(Arc::clone(&files));
    repeat("reload", gateway, node_status, move |gateway, node_status| {
        reloader.reload(&gateway.settings, node_status);
    });
    repeat("recovery", gateway, node_status, move |gateway, node_status| {
        token_recovery::answer_request(&*files, gateway, node_status);
    });
    let mut alarm_log = alarm_log::AlarmLog::default();
    repeat("alarms", gateway, node_status, move |gateway, node_status| {
        token_shares::examine(gateway, node_status);
        alarm_log.update(node_status);
    });
    finish
}

/// Runs a job every second on a supervised thread of its own, until the node stops.
fn repeat(
    thread: &'static str,
    gateway: &Arc<Gateway>,
    node_status: &Arc<NodeStatus>,
    mut job: impl FnMut(&Gateway, &NodeStatus) + Send + 'static,
) {
    let gateway = Arc::clone(gateway);
    let node_status = Arc::clone(node_status);
    tasks::spawn_thread(thread, move || {
        while tasks::goes_on() {
            job(&gateway, &node_status);
            tasks::pause(INTERVAL);
        }
    });
}
