//! The Rust driver's steps for elections, queues and views.

use std::time::Duration;

use quorate_client::{
    Client, Contender, Held, Leaders, LockError, Queue, QueueCounts, QueueItem, Taken, Txn, View,
};
use serde_json::{Value, json};

use super::rust::{pair, text};

/// The objects that earlier steps have created.
#[derive(Default)]
pub(crate) struct Coordination {
    leading: Option<Held>,
    leaders: Option<Leaders>,
    queue_options: Value,
    item: Option<Taken>,
    view: Option<View>,
}

fn string(bytes: &[u8]) -> Value {
    json!(String::from_utf8_lossy(bytes))
}

fn value_of(leader: Option<Contender>) -> Value {
    json!(leader.map(|leader| string(&leader.value)))
}

fn described(item: &QueueItem) -> String {
    let value = String::from_utf8_lossy(item.value.as_deref().unwrap());
    format!("{} {} {value}", item.number, item.state.as_str())
}

fn time(milliseconds: &Value) -> Duration {
    Duration::from_millis(milliseconds.as_u64().unwrap_or(0))
}

fn with_options(mut queue: Queue, options: &Value) -> Queue {
    if let Some(count) = options["max_attempts"].as_u64() {
        queue = queue.max_attempts(count);
    }
    if let Some(name) = options["dead"].as_str() {
        queue = queue.dead(name);
    }
    match &options["retry_delay"] {
        Value::Null => queue,
        delay => queue.retry_delay(time(delay)),
    }
}

impl Coordination {
    pub(crate) async fn run(&mut self, client: &Client, step: &Value) -> Result<Value, LockError> {
        let word = |place: usize| step[place].as_str().unwrap().to_owned();
        let election = || client.election(word(1));
        let options = self.queue_options.clone();
        let queue = || with_options(client.queue(word(1)), &options);
        match word(0).as_str() {
            "campaign" => self.leading = Some(election().campaign(word(2)).await?),
            "resign" => self.leading.take().unwrap().release().await?,
            "leader" => return Ok(value_of(election().leader().await?)),
            "observe" => self.leaders = Some(election().leaders()),
            "next leader" => return Ok(value_of(self.leaders.as_mut().unwrap().changed().await?)),
            "unobserve" => self.leaders = None,
            "queue options" => self.queue_options = step[1].clone(),
            "enqueue" => return Ok(json!(queue().put_after(word(2), time(&step[3])).await?)),
            "attempts" => return Ok(json!(self.item.as_ref().unwrap().attempts())),
            "fail" => self.fail(client).await?,
            "take" => return Ok(self.keep(queue().take().await?)),
            "try take" => return Ok(json!(queue().try_take().await?.map(|item| self.keep(item)))),
            "queue count" => return Ok(json!(queue().count().await?)),
            "acknowledge" if step[1].is_null() => self.item.take().unwrap().acknowledge().await?,
            "acknowledge" => {
                let count = Txn::new().increment(word(1), 1);
                let _ = self.item.take().unwrap().acknowledge_with(count).await?;
            }
            "give back" if step[1].is_null() => self.item.take().unwrap().give_back().await?,
            "give back" => self.item.take().unwrap().give_back_after(time(&step[1])).await?,
            "acknowledge if absent" => {
                let once = Txn::new().if_absent(word(1)).put(word(1), "");
                let _ = self.item.take().unwrap().acknowledge_with(once).await?;
            }
            "pass on" => {
                let successor = Txn::new().enqueue(word(1), word(2));
                let _ = self.item.take().unwrap().acknowledge_with(successor).await?;
            }
            "give back failed" => self.item.take().unwrap().fail(word(1)).await?,
            "give back untried" => self.item.take().unwrap().give_back_untried().await?,
            "last error" => return Ok(json!(self.item.as_ref().unwrap().last_error())),
            "cancel" => return Ok(json!(queue().cancel(step[2].as_u64().unwrap()).await?)),
            "queue counts" => {
                let QueueCounts { ready, taken, delayed, .. } = queue().counts().await?;
                return Ok(json!([ready, taken, delayed]));
            }
            "queue items" => return Ok(queue().items().await?.iter().map(described).collect()),
            "view" => self.view.insert(client.view(word(1).as_str())).ready().await?,
            "view entries" => {
                return Ok(self.view.as_ref().unwrap().entries().values().map(pair).collect());
            }
            "view until" => {
                let view = self.view.as_mut().unwrap();
                while json!(view.get(word(1)).as_ref().map(text)) != step[2] {
                    view.changed().await;
                }
            }
            "close view" => self.view = None,
            other => panic!("unknown step \"{other}\""),
        }
        Ok(Value::Null)
    }

    /// Drops the item, as `?` does. Other languages wait for the return, so this waits for it too.
    async fn fail(&mut self, client: &Client) -> Result<(), LockError> {
        let item = self.item.take().unwrap();
        let is_held = Txn::new().if_held(item.held());
        drop(item);
        while client.transaction(is_held.clone()).await?.succeeded {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    fn keep(&mut self, item: Taken) -> Value {
        string(self.item.insert(item).value())
    }
}
