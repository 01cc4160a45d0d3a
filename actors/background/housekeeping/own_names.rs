//! Checks that the node's host names still lead other machines to it.

use std::sync::Arc;
use std::time::Duration;

use super::node_files::NodeFiles;
use crate::node_status::NodeStatus;
use crate::runtime::tasks;

/// The pause between two look-ups, each of which may ask a name server.
const INTERVAL: Duration = Duration::from_secs(5);

/// Runs until the node stops. It has no supervised thread, because a silent name server must not
/// make the node count as stuck.
pub(super) async fn watch(files: Arc<dyn NodeFiles>, node_status: Arc<NodeStatus>) {
    while files.has_host_name() {
        tokio::time::sleep(INTERVAL).await;
        let (files, (_, members)) = (Arc::clone(&files), node_status.membership());
        if let Ok(fault) = tasks::spawn_blocking(move || files.loopback_fault(&members)).await {
            node_status.findings.update(|found| found.loopback.clone_from(&fault));
        }
    }
}
