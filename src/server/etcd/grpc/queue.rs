//! Lets a burst of calls wait for slots. A gRPC client starts thousands of calls at once, and does
//! not retry those that are refused.

use std::time::Duration;

use bytes::Bytes;
use quorate_etcd::Error;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::requests::Requests;
use crate::etcd::Api;

const PATIENCE: Duration = Duration::from_secs(5);
const WAITING_PER_SLOT: usize = 10;

pub(super) struct Queue {
    running: Semaphore,
    waiting: Semaphore,
}

impl Queue {
    pub(super) fn of(api: &Api) -> &Self {
        let slots = api.settings.queues.http_requests;
        api.grpc.queue.get_or_init(|| Self {
            // The other slots stay free for new streams and for HTTP.
            running: Semaphore::new(slots - slots / 4),
            waiting: Semaphore::new(slots * WAITING_PER_SLOT),
        })
    }

    /// Waits for a call's turn. If it has to wait, this also reads and returns its request, because
    /// unread requests would fill the connection's window and block the running calls.
    pub(super) async fn turn(
        &self,
        requests: &mut Requests,
    ) -> Result<(SemaphorePermit<'_>, Option<Bytes>), Error> {
        if let Ok(turn) = self.running.try_acquire() {
            return Ok((turn, None));
        }
        let _place = self.waiting.try_acquire().map_err(|_| Error::TOO_MANY_REQUESTS)?;
        let (request, _reservation) = requests.only().await?;
        match timeout(PATIENCE, self.running.acquire()).await {
            Ok(Ok(turn)) => Ok((turn, Some(request))),
            Ok(Err(_)) | Err(_) => Err(Error::TOO_MANY_REQUESTS),
        }
    }
}
