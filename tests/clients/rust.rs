//! The scenario driver for the Rust client.

use std::sync::Arc;
use std::time::Duration;

use quorate_client::{
    Builder, Client, Error, Expect, Held, KeyRange, KeyValue, Lease, LockError, Registration,
    Store, Success, Ttl, Txn, Watch, Watched,
};
use quorate_harness::wait_for;
use serde_json::{Value, json};
use tokio::sync::{Mutex, mpsc};
use tokio::task::{JoinHandle, JoinSet};

use super::TIMEOUT;
use super::driver::Came;
use super::rust_coordination::Coordination;
use super::rust_process::{LOG, WARNINGS};

/// A client and its open watches, leases and locks.
#[derive(Clone)]
pub(crate) struct Rust {
    endpoints: String,
    coordination: Arc<Mutex<Coordination>>,
    state: Arc<Mutex<State>>,
    changes: Arc<Mutex<mpsc::UnboundedReceiver<Came>>>,
}

#[derive(Default)]
struct State {
    client: Option<Client>,
    unknown: Option<Error>,
    lease: Option<Lease>,
    held: Option<Arc<Held>>,
    registration: Option<Registration>,
    watching: Option<JoinHandle<()>>,
}

fn how(error: &Error) -> String {
    match error {
        Error::NotExecuted { code, .. } => format!("not executed: {}", code.as_str()),
        Error::Compacted { .. } => "compacted".into(),
        Error::Unknown { .. } => "unknown".into(),
        Error::Unreachable { .. } => "not executed: unreachable".into(),
    }
}

fn lost(error: LockError) -> String {
    match error {
        LockError::Client(error) => how(&error),
        LockError::ConditionFailed => "not executed: condition_failed".to_owned(),
        _ => "lost".to_owned(),
    }
}

pub(crate) fn pair(entry: &KeyValue) -> String {
    format!("{}={}", name(entry), text(entry))
}

pub(crate) fn text(entry: &KeyValue) -> String {
    String::from_utf8(entry.value.to_vec()).unwrap()
}

fn name(entry: &KeyValue) -> String {
    String::from_utf8(entry.key.to_vec()).unwrap()
}

/// Parses the expected state of a key.
fn expect(value: &Value) -> Expect {
    value.as_str().map_or(Expect::Absent, |value| Expect::Value(value.to_owned().into()))
}

impl Rust {
    pub(crate) fn new(endpoints: String) -> Self {
        let (_, nothing) = mpsc::unbounded_channel();
        Self {
            endpoints,
            coordination: Arc::default(),
            state: Arc::default(),
            changes: Arc::new(Mutex::new(nothing)),
        }
    }

    pub(crate) async fn run(&self, step: &Value) -> Came {
        let name = step[0].as_str().unwrap();
        match self.lasting(name, step).await {
            Some(done) => done,
            None => self.plain(name, step).await,
        }
    }

    async fn client(&self) -> Result<Client, String> {
        self.state.lock().await.client.clone().ok_or_else(|| "not executed: closed".to_owned())
    }

    /// Runs the steps that are single reads or writes.
    async fn plain(&self, deed: &str, what: &Value) -> Came {
        let client = self.client().await?;
        let word = |place: usize| what[place].as_str().unwrap_or_default().to_owned();
        let number = |place: usize| what[place].as_i64().unwrap_or_default();
        let store = client.store();
        let came = match deed {
            "put" => store.put(word(1), word(2)).await.map(|_| Value::Null),
            "get" if what[2] == "stale" => {
                client.get_stale(word(1)).await.map(|read| json!(read.entry.as_ref().map(text)))
            }
            "get" => store.get(word(1)).await.map(|entry| json!(entry.as_ref().map(text))),
            "append" => client.append(word(1), word(2)).await.map(|done| json!(done.length)),
            "increment" => {
                let by = what[2].as_str().map_or(1, |by| by.parse().unwrap());
                store.increment(word(1), by).await.map(|sum| json!(sum.to_string()))
            }
            "increment within" => increment_within(&client, what).await.ok_or("timeout")?,
            "put for" | "put for together" | "increment for" | "ttl" | "touch" => {
                expiry(&store, deed, what).await
            }
            "spend" => spend(&client, what).await,
            "end lease of" => {
                let entry = store.get(word(1)).await.map_err(|error| how(&error))?;
                client.lease_revoke(entry.unwrap().lease).await.map(|_| Value::Null)
            }
            "burst" => burst(&client, word(1), number(2)).await,
            "delete" => store.delete(word(1)).await.map(|entry| json!(entry.is_some())),
            "delete prefix" => {
                store.delete_all(KeyRange::prefix(word(1))).await.map(|count| json!(count))
            }
            "put if" => {
                let swapped = store.put_if(word(1), expect(&what[3]), word(2)).await;
                swapped.map(|swap| json!(swap.swapped))
            }
            "put if unchanged" => {
                let read = store.get(word(1)).await.map_err(|error| how(&error))?.unwrap();
                if let Some(meanwhile) = what[3].as_str() {
                    store.put(word(1), meanwhile).await.map_err(|error| how(&error))?;
                }
                let unchanged = Expect::ModRevision(read.mod_revision);
                store.put_if(word(1), unchanged, word(2)).await.map(|swap| json!(swap.swapped))
            }
            "delete if" => {
                store.delete_if(word(1), expect(&what[2])).await.map(|swap| json!(swap.swapped))
            }
            "scan" | "scan first" | "scan keys" | "count" | "count first" => {
                scan(&client, deed, what).await
            }
            "transfer" => {
                let txn = Txn::new().if_value(word(1), word(3)).increment(word(1), -number(4));
                let done = store.transaction(txn.increment(word(2), number(4))).await;
                done.map(|done| json!(done.succeeded))
            }
            "compact" => {
                let revision =
                    client.put("compact", "").await.map_err(|error| how(&error))?.revision;
                let op = quorate_client::Op::Compact { revision };
                client.call(op, None).await.map(|_| Value::Null)
            }
            "resolve" => return self.resolve(&client).await,
            "fill" | "order" => {
                return self.many(deed, client, word(1), number(2)).await;
            }
            _ => return self.coordination.lock().await.run(&client, what).await.map_err(lost),
        };
        if let Err(error @ Error::Unknown { .. }) = &came {
            self.state.lock().await.unknown = Some(error.clone());
        }
        came.map_err(|error| how(&error))
    }

    async fn resolve(&self, client: &Client) -> Came {
        let unknown = self.state.lock().await.unknown.clone().unwrap();
        let began = std::time::Instant::now();
        loop {
            match client.resolve(&unknown).await {
                // The scenario's short deadline may end before the client has found the leader.
                Err(error) if error.may_resolve() && began.elapsed().as_secs() < 10 => {}
                Ok(Success::Transaction { succeeded: false, .. }) => return Ok(json!("not paid")),
                Ok(_) => return Ok(json!("executed")),
                Err(error) if error.may_retry() => return Ok(json!("not executed")),
                Err(error) => return Err(how(&error)),
            }
        }
    }

    /// Runs the steps that send many writes at once.
    async fn many(&self, deed: &str, client: Client, key: String, count: i64) -> Came {
        let mut tasks = JoinSet::new();
        match deed {
            "fill" => {
                for number in 0..count {
                    let put = client.submit(put(format!("{key}{number:05}"), number), None);
                    tasks.spawn(async { put.await.map(drop) });
                }
            }
            "order" => {
                for number in 0..count {
                    let append = quorate_client::Append {
                        key: key.clone().into(),
                        value: format!("{number},").into(),
                    };
                    let append = client.submit(quorate_client::Op::Append(append), None);
                    tasks.spawn(async { append.await.map(drop) });
                }
            }
            _ => panic!("nothing is known of \"{deed}\""),
        }
        while let Some(done) = tasks.join_next().await {
            done.unwrap().map_err(|error| how(&error))?;
        }
        Ok(Value::Null)
    }

    /// Runs the steps on long-lived objects: the client, watches, leases and locks.
    async fn lasting(&self, deed: &str, what: &Value) -> Option<Came> {
        let done = match deed {
            "open" => {
                let time = Duration::from_millis(what[1].as_u64().unwrap_or(10_000));
                let mut builder = Client::builder().endpoint(&self.endpoints).deadline(time);
                if let Some(file) = what[2].as_str() {
                    builder = builder.token_file(file);
                }
                if let Some(relay) = what[3].as_bool() {
                    builder = builder.relay(relay);
                }
                let client = builder.connect().await;
                self.state.lock().await.client = Some(client.ok()?);
                Ok(Value::Null)
            }
            "open lazily" => {
                self.state.lock().await.client =
                    Client::builder().endpoint(&self.endpoints).start().ok();
                Ok(Value::Null)
            }
            "warnings" => Ok(json!(WARNINGS.update(std::mem::take))),
            "register" => {
                let ttl = Duration::from_millis(what[3].as_u64()?);
                let client = self.client().await.ok()?;
                match client.register(what[1].as_str()?, what[2].as_str()?, ttl).await {
                    Ok(registration) => self.state.lock().await.registration = Some(registration),
                    Err(error) => return Some(Err(how(&error))),
                }
                Ok(Value::Null)
            }
            "unregister" => {
                let registration = self.state.lock().await.registration.take()?;
                registration.release().await.map(|()| Value::Null).map_err(|error| how(&error))
            }
            "open from environment" => {
                self.state.lock().await.client = Some(Builder::from_env().connect().await.unwrap());
                Ok(Value::Null)
            }
            "reconnects" => Ok(json!(LOG.update(std::mem::take))),
            "close" => {
                let client = std::mem::take(&mut *self.state.lock().await).client?;
                client.close().await.map(|()| Value::Null).map_err(|error| how(&error))
            }
            "close while" => {
                let client = self.state.lock().await.client.take()?;
                let call = client.submit(quorate_client::Op::Ping, None);
                client.close().await.ok();
                drop(call.await);
                Ok(Value::Null)
            }
            "state" => {
                let open = self.state.lock().await.client.is_some();
                Ok(json!(if open { "connected" } else { "closed" }))
            }
            "tasks" => {
                let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
                wait_for("no task", TIMEOUT, async || (tasks() == 0).then_some(())).await;
                Ok(json!(tasks()))
            }
            "open and close" => {
                for _ in 0..what[1].as_u64()? {
                    let client = Client::builder().endpoint(&self.endpoints);
                    client.connect().await.ok()?.close().await.ok()?;
                }
                Ok(Value::Null)
            }
            "watch" | "follow" | "next" | "unwatch" => return self.watching(deed, what).await,
            _ => return self.holding(deed, what).await,
        };
        Some(done)
    }

    async fn watching(&self, deed: &str, what: &Value) -> Option<Came> {
        match deed {
            "next" => return self.changes.lock().await.recv().await,
            "unwatch" => drop(self.state.lock().await.watching.take().map(|task| task.abort())),
            _ => {
                let client = self.client().await.ok()?;
                let (sender, changes) = mpsc::unbounded_channel();
                *self.changes.lock().await = changes;
                let prefix = what[1].as_str()?.to_owned();
                let follows = deed == "follow";
                let from = what[2].as_u64().unwrap_or(0);
                let reporting = report_changes(client, prefix, from, follows, sender).await;
                self.state.lock().await.watching = Some(reporting);
            }
        }
        Some(Ok(Value::Null))
    }

    async fn take_lease(&self, what: &Value) -> Came {
        let word = |place: usize| what[place].as_str().unwrap().to_owned();
        let ttl = Duration::from_millis(what[1].as_u64().unwrap());
        let lease = self.client().await?.lease_of(ttl).await.map_err(|error| how(&error))?;
        let was_lost = lease.is_lost();
        lease.put(word(2), word(3)).await.map_err(|error| how(&error))?;
        self.state.lock().await.lease = Some(lease);
        Ok(json!(was_lost.then_some("born lost")))
    }

    async fn holding(&self, deed: &str, what: &Value) -> Option<Came> {
        let held = self.state.lock().await.held.clone();
        let done = match deed {
            "take lock" => {
                let ttl = Duration::from_millis(what[2].as_u64().unwrap_or(10_000));
                let lock = self.client().await.ok()?.lock(what[1].as_str()?).ttl(ttl);
                let wait = Duration::from_millis(what[3].as_u64().unwrap_or(60_000));
                match lock.acquire_within(wait).await {
                    Ok(Some(held)) => self.state.lock().await.held = Some(Arc::new(held)),
                    Ok(None) => return Some(Err("timeout".to_owned())),
                    Err(error) => return Some(Err(how(&error))),
                }
                Ok(Value::Null)
            }
            "try lock" => {
                let held = self.client().await.ok()?.lock(what[1].as_str()?).try_acquire().await;
                let Some(held) = held.unwrap() else { return Some(Ok(json!(false))) };
                self.state.lock().await.held = Some(Arc::new(held));
                Ok(json!(true))
            }
            "claim" => {
                let state = self.state.lock().await;
                let lease = state.lease.as_ref()?;
                let claimed = lease.put_if(what[1].as_str()?, Expect::Absent, what[2].as_str()?);
                claimed.await.map(Value::Bool).map_err(|error| how(&error))
            }
            "release lock" => {
                drop(held);
                let held = Arc::into_inner(self.state.lock().await.held.take()?)?;
                held.release().await.map(|()| Value::Null).map_err(|error| how(&error))
            }
            "lose lock" => {
                held?.lost().await;
                Err("lost".to_owned())
            }
            "send holder away" => {
                let lease = held?.lease().number();
                let op = quorate_client::Op::Lease(quorate_client::LeaseOp::Revoke(lease));
                let done = self.client().await.ok()?.call(op, None).await;
                done.map(|_| Value::Null).map_err(|error| how(&error))
            }
            "put under lock" => {
                let txn = Txn::new().put(what[1].as_str()?, what[2].as_str()?);
                held?.transaction(txn).await.map(|done| json!(done.succeeded)).map_err(lost)
            }
            "put on lease" => {
                let state = self.state.lock().await;
                let written = state.lease.as_ref()?.put(what[1].as_str()?, what[2].as_str()?).await;
                written.map(|_| Value::Null).map_err(|error| how(&error))
            }
            "end lease" => {
                let (number, lost) =
                    self.state.lock().await.lease.as_ref().map(|it| (it.number(), it.lost()))?;
                self.client().await.ok()?.lease_revoke(number).await.unwrap();
                lost.await;
                Ok(Value::Null)
            }
            "take lease" => self.take_lease(what).await,
            "is lost" if what[1] == "lock" => Ok(json!(held?.is_lost())),
            "is lost" => Ok(json!(self.state.lock().await.lease.as_ref()?.is_lost())),
            "release lease" => {
                let lease = self.state.lock().await.lease.take()?;
                lease.release().await.map(|()| Value::Null).map_err(|error| how(&error))
            }
            _ => return None,
        };
        Some(done)
    }
}

/// Runs the steps on keys that expire.
async fn expiry(store: &Store, kind: &str, step: &Value) -> Result<Value, Error> {
    let word = |place: usize| step[place].as_str().unwrap();
    let time = |place: usize| Duration::from_millis(step[place].as_u64().unwrap());
    Ok(match kind {
        "put for" => store.put_with_ttl(word(1), word(2), time(3)).await.map(|_| Value::Null)?,
        "put for together" => {
            let put = Txn::new().put_with_ttl(word(1), "1", time(3));
            let both = put.increment_with_ttl(word(2), 1, time(3));
            store.transaction(both).await.map(|_| Value::Null)?
        }
        "increment for" => json!(store.increment_with_ttl(word(1), 1, time(2)).await?.to_string()),
        "touch" if step[2].is_null() => json!(store.touch(word(1)).await?),
        "touch" => json!(store.touch_with_ttl(word(1), time(2)).await?),
        _ => match store.ttl(word(1)).await? {
            Some(Ttl::Left(left)) => json!(left.as_millis().div_ceil(60_000)),
            Some(Ttl::Forever) => json!("for ever"),
            None => Value::Null,
        },
    })
}

async fn scan(client: &Client, kind: &str, step: &Value) -> Result<Value, Error> {
    let mut scan = client.store().scan(step[1].as_str().unwrap());
    if let Some(limit) = step[2].as_u64() {
        scan = scan.limit(limit);
    }
    Ok(match kind {
        "scan keys" => scan.keys_only().all().await?.iter().map(name).collect(),
        "count" | "count first" => json!(scan.all().await?.len()),
        _ => scan.all().await?.iter().map(pair).collect(),
    })
}

fn put(key: String, value: i64) -> quorate_client::Op {
    quorate_client::Op::Put(quorate_client::Put {
        key: key.into(),
        value: value.to_string().into(),
        ..quorate_client::Put::default()
    })
}

/// Starts many increments at once, and returns their sums.
async fn burst(client: &Client, key: String, count: i64) -> Result<Value, Error> {
    let increment =
        quorate_client::Op::Increment(quorate_client::Increment { key: key.into(), by: 1 });
    let calls: Vec<_> = (0..count).map(|_| client.submit(increment.clone(), None)).collect();
    let mut sums = Vec::new();
    for call in calls {
        if let quorate_client::Success::Increment { number, .. } = call.await? {
            sums.push(number);
        }
    }
    Ok(sums.into())
}

/// An increment that is given up after a time: by its deadline, or by dropping its future.
async fn increment_within(client: &Client, step: &Value) -> Option<Result<Value, Error>> {
    let key = step[1].as_str().unwrap();
    let time = Duration::from_millis(step[2].as_u64().unwrap());
    let increment = async |store: Store| match step[4].as_str() {
        Some("expiring") => store.increment_with_ttl(key, 1, Duration::from_secs(3_600)).await,
        Some("spend") => {
            let spent = store.spend(step[5].as_str().unwrap(), 1, Txn::new().increment(key, 1));
            Ok(i64::from(spent.await?.succeeded))
        }
        _ => store.increment(key, 1).await,
    };
    let sum = if step[3] == true {
        // Dropping the future does not end the call, so its deadline follows soon.
        let store = client.with_deadline(time + time / 10).store();
        tokio::time::timeout(time, increment(store)).await.ok()?
    } else {
        increment(client.with_deadline(time).store()).await
    };
    Some(sum.map(|sum| json!(sum.to_string())))
}

async fn spend(client: &Client, step: &Value) -> Result<Value, Error> {
    let amount = step[2].as_i64().unwrap();
    let mut txn = Txn::new().increment(step[3].as_str().unwrap(), amount);
    if let Some(receipt) = step[4].as_str() {
        txn = txn.if_absent(receipt).put(receipt, "");
    }
    let spent = client.store().spend(step[1].as_str().unwrap(), amount, txn).await?;
    Ok(json!(match (spent.succeeded, spent.is_short) {
        (true, _) => "paid",
        (false, true) => "short",
        (false, false) => "condition failed",
    }))
}

/// Begins a watch, and returns a task that reports each change in the format that scenarios expect.
async fn report_changes(
    client: Client,
    prefix: String,
    from: u64,
    follows: bool,
    to: mpsc::UnboundedSender<Came>,
) -> JoinHandle<()> {
    let row = |kind: &str, entry: &KeyValue| Ok(json!([kind, name(entry), text(entry)]));
    if follows {
        let mut following = client.store().follow(KeyRange::prefix(prefix)).await.unwrap();
        let there = following.entries().values().map(|entry| row("put", entry));
        there.for_each(|told| drop(to.send(told)));
        return tokio::spawn(async move {
            while let Ok(changes) = following.changed().await {
                let told = changes.iter().map(|event| row(event.kind.as_str(), &event.entry));
                told.for_each(|told| drop(to.send(told)));
            }
        });
    }
    let watch = Watch { from_revision: from, ..Watch::of(Watched::Prefix(prefix.into())) };
    let begun = client.watch(watch).await;
    tokio::spawn(async move {
        let told = async {
            let mut watching = begun?;
            loop {
                for event in watching.next().await?.events {
                    drop(to.send(row(event.kind.as_str(), &event.entry)));
                }
            }
        };
        let ended: Result<(), Error> = told.await;
        drop(to.send(Err(how(&ended.unwrap_err()))));
    })
}
