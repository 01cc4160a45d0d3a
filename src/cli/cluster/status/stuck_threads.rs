//! Asks a member that gives no status for its stuck threads. A deadlock on the state blocks all
//! threads that serve clients, but Raft's thread still answers at the peer address.

use std::time::Duration;

use crate::cli::shared::connect::http_agent;

const TIMEOUT: Duration = Duration::from_secs(1);

/// The cause of the member's alarm. `None` also if its peer address requires TLS.
pub(super) async fn cause(peer: &str) -> Option<String> {
    let request = http_agent().get(format!("http://{peer}/v1/threads"));
    let request = request.config().timeout_global(Some(TIMEOUT)).build();
    let fetch = move || request.call().ok()?.body_mut().read_to_string().ok();
    let text = tokio::task::spawn_blocking(fetch).await.ok()??;
    let answer: serde_json::Value = serde_json::from_str(&text).ok()?;
    Some(answer.get("stuck")?.as_str()?.replace(char::is_control, " "))
}
