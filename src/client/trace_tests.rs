//! Each call is a span, with its operation, attempts and outcome.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, Ordering};

use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Instrument, Metadata, Subscriber};

use super::*;
use crate::trace::Trace;

#[derive(Debug, Default)]
struct Seen {
    parent: Option<Id>,
    fields: BTreeMap<&'static str, String>,
    is_closed: bool,
}

impl Seen {
    fn note(&mut self, field: &Field, value: &dyn Debug) {
        self.fields.insert(field.name(), format!("{value:?}").replace('"', ""));
    }
}

thread_local! {
    /// `None` unless this thread's test looks at spans.
    static SPANS: RefCell<Option<Vec<Seen>>> = const { RefCell::new(None) };
    static ENTERED: RefCell<Vec<Id>> = const { RefCell::new(Vec::new()) };
}

/// One subscriber serves all tests, because `tracing` caches for the process whether a span is wanted.
struct ByThread;

fn with_span(id: &Id, change: impl FnOnce(&mut Seen)) {
    let position = usize::try_from(id.into_u64() - 1).expect("few spans");
    SPANS.with_borrow_mut(|spans| change(&mut spans.as_mut().expect("enabled")[position]));
}

impl Subscriber for ByThread {
    fn register_callsite(&self, _: &'static Metadata<'static>) -> Interest {
        Interest::sometimes()
    }

    fn enabled(&self, _: &Metadata<'_>) -> bool {
        SPANS.with_borrow(Option::is_some)
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let parent =
            ENTERED.with_borrow(|all| all.last().cloned()).filter(|_| span.is_contextual());
        let mut seen = Seen { parent, ..Seen::default() };
        span.record(&mut |field: &Field, value: &dyn Debug| seen.note(field, value));
        SPANS.with_borrow_mut(|spans| {
            let spans = spans.as_mut().expect("enabled");
            spans.push(seen);
            Id::from_u64(spans.len() as u64)
        })
    }

    fn record(&self, id: &Id, values: &Record<'_>) {
        with_span(id, |seen| {
            values.record(&mut |it: &Field, value: &dyn Debug| seen.note(it, value));
        });
    }

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, _: &tracing::Event<'_>) {}

    fn enter(&self, id: &Id) {
        ENTERED.with_borrow_mut(|all| all.push(id.clone()));
    }

    fn exit(&self, _: &Id) {
        ENTERED.with_borrow_mut(Vec::pop);
    }

    fn try_close(&self, id: Id) -> bool {
        with_span(&id, |seen| seen.is_closed = true);
        true
    }
}

async fn traced_client(node: &Node) -> Client {
    static SUBSCRIBING: std::sync::Once = std::sync::Once::new();
    SUBSCRIBING.call_once(|| tracing::subscriber::set_global_default(ByThread).expect("the first"));
    let client = Client::builder().endpoint(&node.address).connect().await.expect("greeted");
    SPANS.set(Some(Vec::new()));
    client
}

/// The operation, attempts, outcome and code of each call that has ended.
fn calls() -> Vec<String> {
    let fields =
        ["db.operation.name", "quorate.attempts", "quorate.outcome", "db.response.status_code"];
    let line = |seen: &Seen| {
        Vec::from_iter(fields.iter().filter_map(|name| seen.fields.get(name).cloned())).join(" ")
    };
    SPANS.with_borrow(|spans| spans.iter().flatten().filter(|it| it.is_closed).map(line).collect())
}

#[tokio::test]
async fn a_call_is_a_child_of_the_callers_span_and_shows_no_key_or_value() {
    let node = Node::start(|request| match request.op {
        Op::Delete(_) => Reaction::Reply(Err(Failure::new(ErrorCode::PermissionDenied, "secret"))),
        _ => done(request),
    })
    .await;
    let client = traced_client(&node).await;
    let request = tracing::info_span!("request");
    let parent = request.id();
    let work = async {
        client.put("secret", "secret").await.expect("done");
        client.get_stale("secret").await.expect("done");
        client.delete("secret").await.expect_err("refused");
        let mut outcomes = Outcomes::new();
        client.submit_to(&outcomes, 1, put(), None);
        outcomes.take(&mut Vec::new(), 1).await;
    };
    work.instrument(request).await;
    let expected = ["put 1 done", "get 1 done", "delete 1 refused permission_denied", "put 1 done"];
    assert_eq!(calls()[1..], expected);
    let spans = SPANS.take().expect("enabled");
    assert!(spans[1..].iter().all(|span| span.parent == parent), "{spans:?}");
    assert!(!format!("{spans:?}").contains("secret"), "{spans:?}");
}

#[tokio::test]
async fn each_sending_is_an_attempt() {
    let has_hung_up = AtomicBool::new(false);
    let node = Node::start(move |request| {
        if has_hung_up.swap(true, Ordering::SeqCst) { done(request) } else { Reaction::Hang }
    })
    .await;
    traced_client(&node).await.call(put(), None).await.expect("done");
    assert_eq!(calls(), ["put 2 done"]);
}

#[tokio::test]
async fn a_write_without_an_answer_is_unknown_or_cancelled() {
    let node = Node::start(|_| Reaction::Ignore).await;
    let client = traced_client(&node).await;
    let dropped = client.submit(put(), None);
    while node.writes().is_empty() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(calls(), [""; 0]);
    drop(dropped);
    assert_eq!(calls(), ["put 1 cancelled"]);
    client.call(put(), Some(Duration::from_secs(1))).await.expect_err("no answer");
    assert!(calls()[1].ends_with(" unknown"), "{:?}", calls());
}

#[test]
fn a_call_that_nobody_traces_carries_only_a_null_pointer() {
    assert!(Trace::begin("put").attempts().is_none());
    assert_eq!(size_of::<Trace>(), size_of::<usize>());
}
