//! The Rust driver's steps for elections, queues and views.

use quorate_client::{Client, Contender, Held, Leaders, LockError, Taken, Txn, View};
use serde_json::{Value, json};

use super::rust::{pair, text};

/// The objects that earlier steps have created.
#[derive(Default)]
pub(crate) struct Coordination {
    leading: Option<Held>,
    leaders: Option<Leaders>,
    item: Option<Taken>,
    view: Option<View>,
}

fn string(bytes: &[u8]) -> Value {
    json!(String::from_utf8_lossy(bytes))
}

fn value_of(leader: Option<Contender>) -> Value {
    json!(leader.map(|leader| string(&leader.value)))
}

impl Coordination {
    pub(crate) async fn run(&mut self, client: &Client, step: &Value) -> Result<Value, LockError> {
        let word = |place: usize| step[place].as_str().unwrap().to_owned();
        let election = || client.election(word(1));
        let queue = || client.queue(word(1));
        match word(0).as_str() {
            "campaign" => self.leading = Some(election().campaign(word(2)).await?),
            "resign" => self.leading.take().unwrap().release().await?,
            "leader" => return Ok(value_of(election().leader().await?)),
            "observe" => self.leaders = Some(election().leaders()),
            "next leader" => return Ok(value_of(self.leaders.as_mut().unwrap().next().await)),
            "unobserve" => self.leaders = None,
            "enqueue" => return Ok(json!(queue().put(word(2)).await?)),
            "take" => return Ok(self.keep(queue().take().await?)),
            "try take" => return Ok(json!(queue().try_take().await?.map(|item| self.keep(item)))),
            "queue count" => return Ok(json!(queue().count().await?)),
            "acknowledge" if step[1].is_null() => self.item.take().unwrap().acknowledge().await?,
            "acknowledge" => {
                self.item
                    .take()
                    .unwrap()
                    .acknowledge_with(Txn::new().increment(word(1), 1))
                    .await?;
            }
            "give back" => self.item.take().unwrap().give_back().await?,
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

    fn keep(&mut self, item: Taken) -> Value {
        string(self.item.insert(item).value())
    }
}
