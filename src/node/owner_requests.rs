//! Answers the owner's questions on the node's first thread. The owner gets no direct handle to the
//! node's internals, because that would keep the node's files open after it has ended.

use std::time::{Duration, Instant};

use quorate_actors::runtime::tasks::guarded;
use quorate_client::Status;
use quorate_server::run::Probe;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::{Error, ErrorKind, Health};

/// The first and the longest pause between two looks at whether the node is ready.
const FIRST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(20);

pub(crate) enum OwnerRequest {
    /// Answered when the node is ready, or the deadline has passed.
    Ready(Option<Instant>, oneshot::Sender<Result<(), Error>>),
    Status(oneshot::Sender<Status>),
    Health(oneshot::Sender<Health>),
    Metrics(oneshot::Sender<String>),
}

pub(crate) async fn answer_all(
    probe: &Probe,
    questions: &mut mpsc::UnboundedReceiver<OwnerRequest>,
) {
    let mut waiting = JoinSet::new();
    while let Some(question) = questions.recv().await {
        while waiting.try_join_next().is_some() {}
        waiting.spawn_local(guarded(answer(probe.clone(), question)));
    }
}

async fn answer(probe: Probe, question: OwnerRequest) {
    match question {
        OwnerRequest::Ready(deadline, to) => {
            send(to, async { Some(await_ready(&probe, deadline).await) }).await;
        }
        OwnerRequest::Status(to) => send(to, async { probe.status() }).await,
        OwnerRequest::Health(to) => {
            send(to, async { Some(Health::of(&probe.statuses().await?)) }).await;
        }
        OwnerRequest::Metrics(to) => send(to, async { probe.metrics() }).await,
    }
}

/// Sends the answer when it is ready. Gives up if the owner no longer waits for it.
async fn send<T>(mut to: oneshot::Sender<T>, answer: impl Future<Output = Option<T>>) {
    tokio::select! {
        Some(answer) = answer => drop(to.send(answer)),
        () = to.closed() => {}
    }
}

pub(crate) async fn await_ready(probe: &Probe, deadline: Option<Instant>) -> Result<(), Error> {
    let mut pause = FIRST_PAUSE;
    loop {
        let why = probe.check().map_or(Some("it is starting".to_owned()), |it| it.not_ready);
        let Some(why) = why else { return Ok(()) };
        if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            let text = format!("the node is not ready: {why}");
            return Err(Error::new(ErrorKind::NotReady, "not_ready", text));
        }
        tokio::time::sleep(pause).await;
        pause = (pause + FIRST_PAUSE).min(LONGEST_PAUSE);
    }
}
