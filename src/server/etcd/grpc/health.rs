//! The service `grpc.health.v1`. Like etcd, it knows only the empty name: the node as a whole.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_etcd::{Code, Error};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::etcd::encoding::Messages;
use crate::etcd::health::Health;
use crate::etcd::outgoing::{self, Responses};
use crate::etcd::{Api, Call, Encoding};

const SERVING: i32 = 1;
const NOT_SERVING: i32 = 2;
const SERVICE_UNKNOWN: i32 = 3;
/// The time between two checks for the watchers.
const INTERVAL: Duration = Duration::from_millis(500);

#[derive(prost::Message, Deserialize)]
pub(in crate::etcd) struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(prost::Message, Serialize)]
pub(in crate::etcd) struct HealthCheckResponse {
    #[prost(int32, tag = "1")]
    status: i32,
}

/// The last status and its time. Each watcher holds a clone, so one check serves them all.
#[derive(Clone, Default)]
pub(in crate::etcd) struct Watchers(Arc<Mutex<Option<(i32, Instant)>>>);

impl Watchers {
    async fn status(&self, api: &Api) -> i32 {
        let mut last = self.0.lock().await;
        match *last {
            Some((status, checked)) if checked.elapsed() < INTERVAL => status,
            _ => last.insert((status(api).await, Instant::now())).0,
        }
    }

    /// Waits until the status differs from the one that was sent last.
    async fn change(&self, api: &Api, is_known: bool, sent: Option<i32>) -> Result<i32, Error> {
        while !api.node_status.shutdown_stage.is_leaving() {
            let status = if is_known { self.status(api).await } else { SERVICE_UNKNOWN };
            if sent != Some(status) {
                return Ok(status);
            }
            sleep(INTERVAL).await;
        }
        Err(Error::STOPPED)
    }
}

pub(in crate::etcd) async fn check(
    call: &Call,
    request: HealthCheckRequest,
) -> Result<HealthCheckResponse, Error> {
    if !request.service.is_empty() {
        return Err(Error::new(Code::NotFound, "unknown service"));
    }
    Ok(HealthCheckResponse { status: status(&call.api).await })
}

/// This call needs no token, so it has its own limit, and takes no slot away from other calls.
pub(in crate::etcd) fn watch(call: Call, encoding: Encoding, mut requests: Messages) -> Responses {
    call.client.release_slot();
    if Arc::strong_count(&call.api.shared.health_watchers.0) > call.api.settings.queues.connections
    {
        return stream::once(ready(Err(Error::TOO_MANY_REQUESTS))).boxed_local();
    }
    let watchers = call.api.shared.health_watchers.clone();
    let changes = async move {
        let request = requests.try_next().await?.unwrap_or_default();
        let is_known = encoding.decode::<HealthCheckRequest>(request)?.service.is_empty();
        let start = (call, watchers, None);
        Ok::<_, Error>(stream::try_unfold(start, move |(call, watchers, sent)| async move {
            let status = watchers.change(&call.api, is_known, sent).await?;
            let response = outgoing::whole(&call, encoding, &HealthCheckResponse { status });
            Ok(Some((response, (call, watchers, Some(status)))))
        }))
    };
    stream::once(changes).try_flatten().boxed_local()
}

/// Clients avoid a node that is not serving. A node with a full disk still counts as serving, or
/// nobody could delete keys.
async fn status(api: &Api) -> i32 {
    let check = Health { ignores_space: true, ..Health::default() };
    if check.run(api).await.is_ok() { SERVING } else { NOT_SERVING }
}
