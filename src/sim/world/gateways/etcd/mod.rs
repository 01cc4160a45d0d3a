//! The clients of etcd's API at one node. Their requests go through the real translation, whose
//! reads go to the node's dispatcher, and whose writes go to its forwarder.
//!
//! | File | Job |
//! |---|---|
//! | `requests.rs` | draws requests, and passes them to the translation |
//! | `model.rs` | what etcd answers in a given state |
//! | `timeline.rs` | the states of the store; E1 |
//! | `stream.rs`, `watcher.rs` | a watch stream; its client, which checks E2 |

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::{poll_fn, ready};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use quorate_core::forward::{Call, Forwarder};
use quorate_core::gateway::{Submission, Way};
use quorate_etcd::{Error, Store};
use quorate_protocol::wire::client::{Limits, OpResult, Success};
use quorate_state::kv::{ReadOp, StateMachine, WriteOp};

use super::{Checked, Scene, Waiter, violated};
use crate::world::cluster::process::{ConnectionRead, ETCD, Process, Question};

pub(super) use timeline::Timeline;

mod model;
mod requests;
mod stream;
mod timeline;
mod watcher;

use requests::{Request, Response};
use stream::Stream;

/// The calls and the stream of one process.
#[derive(Default)]
pub(super) struct EtcdApi {
    calls: BTreeMap<u64, Running>,
    stream: Stream,
    /// The highest revision in any result of this node.
    newest_revision: Rc<Cell<u64>>,
}

struct Running {
    port: Rc<Port>,
    call: Pin<Box<dyn Future<Output = Result<Response, Error>>>>,
}

impl EtcdApi {
    pub(super) fn start_call(&mut self, scene: &mut Scene) {
        let request = Request::draw(&mut scene.chance, &scene.timeline);
        let number = scene.timeline.called(request.clone());
        let newest_revision = Rc::clone(&self.newest_revision);
        let port = Rc::new(Port { newest_revision, ..Port::default() });
        self.calls.insert(number, Running { call: request.send(Rc::clone(&port)), port });
    }

    /// Takes the answer to a call's read or write.
    pub(super) fn answered(&mut self, number: u64, result: OpResult) {
        self.calls[&number].port.answer(result);
    }

    /// Lets each call make one read or write, so the state can change between any two of them.
    pub(super) fn step(
        &mut self,
        process: &mut Process,
        forwarder: &mut Forwarder<Waiter>,
        scene: &mut Scene,
    ) -> Checked {
        let mut ended = Vec::new();
        let now = scene.now;
        let route = |op: &ReadOp| {
            let way = Way::EtcdGrpc;
            process
                .shared
                .freshness(now, false, |it| way.read_route(false, op.consistency(), None, it))
        };
        for (&number, Running { port, call }) in &mut self.calls {
            if port.wants_state.get() && port.result.borrow().is_some() {
                port.state.replace(Some(process.state.point_in_time()));
            }
            if let Poll::Ready(result) = call.as_mut().poll(&mut Context::from_waker(Waker::noop()))
            {
                scene.timeline.answered(number, &result, &mut scene.coverage)?;
                ended.push(number);
            }
            match port.asked.take() {
                Some(Step::Read(op)) => {
                    let route = route(&op);
                    let read = Question::Read(ConnectionRead { conn: ETCD, id: number, op });
                    let questions = vec![(route, read)];
                    process.dispatcher.submit(Submission { questions, ..Submission::default() });
                }
                Some(Step::Call(call)) => forwarder.submit(scene.now, call, Waiter::Etcd(number)),
                None => {}
            }
        }
        self.calls.retain(|number, _| !ended.contains(number));
        self.stream.step(process, self.newest_revision.get(), scene)
    }

    pub(super) fn at_end(&self, process: &Process, timeline: &Timeline) -> Checked {
        if let Some(call) = self.calls.keys().next() {
            return violated("E1", format!("call {call} never ends"));
        }
        self.stream.watcher.at_end(process.state.revision().cast_signed(), timeline)
    }
}

/// What a call asks of its node.
enum Step {
    Read(ReadOp),
    Call(Call),
}

/// The store of one call. It holds each read or write until the [`EtcdApi`] has its result.
#[derive(Default)]
struct Port {
    asked: RefCell<Option<Step>>,
    result: RefCell<Option<OpResult>>,
    wants_state: Cell<bool>,
    state: RefCell<Option<StateMachine>>,
    newest_revision: Rc<Cell<u64>>,
}

impl Port {
    fn ask(&self, step: Step) -> impl Future<Output = Result<OpResult, Error>> {
        assert!(self.asked.replace(Some(step)).is_none(), "a call asks one thing at a time");
        poll_fn(|_| self.result.take().map_or(Poll::Pending, |result| Poll::Ready(Ok(result))))
    }

    fn answer(&self, result: OpResult) {
        if let Some((revision, _)) = result.as_ref().ok().and_then(Success::place) {
            self.newest_revision.set(self.newest_revision.get().max(revision));
        }
        self.result.replace(Some(result));
    }
}

impl Store for Port {
    fn limits(&self) -> Limits {
        Limits::default()
    }

    fn revision(&self) -> u64 {
        self.newest_revision.get()
    }

    fn random(&self) -> u64 {
        unreachable!("the clients choose the ids of their leases")
    }

    fn permit(&self, _: &WriteOp) -> impl Future<Output = Result<(), Error>> {
        ready(Ok(()))
    }

    fn read(&self, op: ReadOp) -> impl Future<Output = Result<OpResult, Error>> {
        self.ask(Step::Read(op))
    }

    fn state(&self) -> impl Future<Output = Result<StateMachine, Error>> {
        self.wants_state.set(true);
        async {
            self.ask(Step::Call(Call::Confirm)).await??;
            self.wants_state.set(false);
            Ok(self.state.take().expect("the state comes with the result"))
        }
    }

    fn write(&self, op: WriteOp) -> impl Future<Output = Result<OpResult, Error>> {
        self.ask(Step::Call(Call::Write { token: None, op }))
    }
}
