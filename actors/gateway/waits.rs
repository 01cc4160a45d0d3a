//! Lets a request without a websocket wait for an item of a queue.

use std::time::Duration;

use quorate_core::replica::refusals::leaving;
use quorate_protocol::wire::client::{ErrorCode, Failure, Op, Success, Wait, WatchOp};
use quorate_state::kv::WriteOp;
use quorate_state::watch::Notice;
use tokio::time::{sleep, timeout};

use super::{Client, WriteId};
use crate::budget::STREAM_BYTES;

/// How often the caller's rights are checked while it waits.
const RIGHTS_INTERVAL: Duration = Duration::from_secs(1);
/// How often a waiting take looks for the reply to another attempt with its id.
const REPLY_INTERVAL: Duration = Duration::from_millis(200);

impl Client {
    /// Waits up to `time` to be woken for a ready item, and returns whether it was. Another client
    /// may still take the item first. The wait also ends once another attempt of `take` was executed,
    /// since its claim is running out. The request's slot is free meanwhile. Dropping the future
    /// cancels the wait.
    pub async fn wait_for_item(
        &self,
        queue: &str,
        (take, id): (&WriteOp, WriteId),
        time: Duration,
    ) -> Result<bool, Failure> {
        let wait = WatchOp::Wait(Wait::Item { queue: queue.to_owned() });
        let op = Op::Watch(wait.clone());
        self.may(&op).await?;
        self.may_hold_more()?;
        self.release_slot();
        let _memory = self.hold(STREAM_BYTES);
        let is_woken = tokio::select! {
            woken = timeout(time, self.await_wake(wait)) => woken.ok().transpose()?.is_some(),
            () = self.execution_of(take, id), if id.session.is_some() => false,
            failure = self.loss_of_right(&op) => return Err(failure),
            () = self.gateway.node_status.shutdown_stage.leaving() => return Err(leaving()),
        };
        self.take_slot().await?;
        Ok(is_woken)
    }

    async fn await_wake(&self, wait: WatchOp) -> Result<(), Failure> {
        let (watches, mut inbox) = self.stream();
        watches.ask(1, wait);
        loop {
            let noticed = inbox.recv().await.expect("the watches hold a sender");
            watches.recount();
            for (_, notice) in noticed.0 {
                match notice {
                    Notice::Answer(Ok(Success::Wait(state))) | Notice::Wait(state)
                        if state.is_final() =>
                    {
                        return Ok(());
                    }
                    // Over HTTP a limit is status 503, which no library retries for ever.
                    Notice::Answer(Err(limit)) if limit.code == ErrorCode::TooLarge => {
                        return Err(Failure { code: ErrorCode::Overloaded, ..limit });
                    }
                    Notice::Answer(Err(failure)) | Notice::End(failure) => return Err(failure),
                    _ => {}
                }
            }
        }
    }

    async fn execution_of(&self, op: &WriteOp, id: WriteId) {
        while self.kept(op.clone(), id).is_none() {
            sleep(REPLY_INTERVAL).await;
        }
    }

    async fn loss_of_right(&self, op: &Op) -> Failure {
        loop {
            sleep(RIGHTS_INTERVAL).await;
            if let Err(failure) = self.caller().and_then(|caller| caller.may(op)) {
                return failure;
            }
        }
    }
}
