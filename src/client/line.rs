//! Those who wait for the same thing, in the order in which they came: what locks and elections share.
//!
//! Each has a key under a common prefix, on a lease of its own. Who came first has the lowest `create_revision`;
//! the first ones hold what all wait for. So nobody decides anything, and nothing is left behind.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::kv::is_line_key;
use quorate_core::wire::client::{Events, KeyRange, KeyValue, Range, Watch, Watched};
use tokio::time::sleep;

use crate::held::Held;
use crate::lease::is_gone;
use crate::waiting::{Limit, PAUSE, is_temporary};
use crate::{Client, Error, EventKind, Txn};

/// A waiter that gets no watch, as beyond the limit of a connection, polls: this much less often for
/// each place before it, so that a long line does not keep the cluster busy.
const PAUSE_PER_PLACE: Duration = Duration::from_millis(5);

/// The length of the name that a lease gives to a key.
const NUMBER: usize = 16;

/// Somebody who holds something, or waits for it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contender {
    /// What it said about itself: the name of a lock's holder, the value of a candidate.
    pub value: Bytes,
    /// Its fencing number, with which it holds or will hold; who has a lower one came before.
    pub fence: u64,
    /// Its lease: to revoke it is to send it away.
    pub lease: u64,
    /// Whether it holds what the others wait for.
    pub holds: bool,
}

/// All who wait for one thing.
#[derive(Clone, Debug)]
pub(crate) struct Line {
    client: Client,
    prefix: String,
    /// How many hold at once.
    pub(crate) slots: usize,
    /// How long the dead are waited for.
    pub(crate) ttl: Duration,
}

impl Line {
    pub(crate) fn new(client: Client, prefix: String) -> Self {
        Self { client, prefix, slots: 1, ttl: crate::LEASE_TTL }
    }

    /// Waits until its turn has come, however long that takes. Who drops the future leaves the line.
    pub(crate) async fn acquire(&self, value: &Bytes) -> Result<Held, Error> {
        let mut held = self.join(value).await?;
        self.wait_and_rejoin(&mut held, value).await?;
        Ok(held.heeding())
    }

    /// Waits for its turn until the limit, and leaves the line if it has not come.
    pub(crate) async fn acquire_until(
        &self,
        value: &Bytes,
        limit: Limit,
    ) -> Result<Option<Held>, Error> {
        let first = limit.for_first_attempt();
        let Some(mut held) = first.run(self.join(value)).await.transpose()? else {
            return Ok(None);
        };
        let is_free = first.run(self.has_turn(&held)).await == Some(Ok(true));
        if is_free || limit.run(self.wait_and_rejoin(&mut held, value)).await.transpose()?.is_some()
        {
            return Ok(Some(held.heeding()));
        }
        held.leave().await;
        Ok(None)
    }

    /// Holds at once, or not at all.
    pub(crate) async fn try_acquire(&self, value: &Bytes) -> Result<Option<Held>, Error> {
        let (line, _) = self.read().await?;
        if line.len() >= self.slots {
            return Ok(None);
        }
        let held = self.join(value).await?;
        if self.has_turn(&held).await? {
            return Ok(Some(held.heeding()));
        }
        held.leave().await;
        Ok(None)
    }

    pub(crate) async fn contenders(&self) -> Result<Vec<Contender>, Error> {
        let (entries, _) = self.entries().await?;
        Ok(contenders(in_order(&self.prefix, entries), self.slots))
    }

    async fn has_turn(&self, held: &Held) -> Result<bool, Error> {
        let (line, _) = self.read().await?;
        Ok(self.ahead(&line, held).is_some_and(|ahead| ahead.is_empty()) && !held.is_lost())
    }

    /// Waits for its turn, with a new place whenever it loses one, as in an outage.
    async fn wait_and_rejoin(&self, held: &mut Held, value: &Bytes) -> Result<(), Error> {
        while !self.wait(held).await {
            match self.join(value).await {
                Ok(place) => *held = place,
                Err(error) if is_temporary(&error) => {
                    log::info!("{}: still waiting: {error}", self.prefix);
                    sleep(PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Takes a place at the end.
    async fn join(&self, value: &Bytes) -> Result<Held, Error> {
        let lease = self.client.lease_of(self.ttl).await?;
        let key = Bytes::from(format!("{}{:0NUMBER$x}", self.prefix, lease.number()));
        let written = lease.put(key.clone(), value.clone()).await?;
        Ok(Held::new(self.client.clone(), lease, key, written.revision))
    }

    /// Waits for its turn; false where its place is lost.
    async fn wait(&self, held: &Held) -> bool {
        let turn = async {
            loop {
                match self.step(held).await {
                    Ok(Some(has_turn)) => return has_turn,
                    Ok(None) => {}
                    Err(error) => {
                        log::info!("{}: still waiting: {error}", self.prefix);
                        sleep(PAUSE).await;
                    }
                }
            }
        };
        held.lease().during(turn).await.unwrap_or(false)
    }

    /// Looks where it stands, and waits until enough of those have left who stand in the way; `None` then.
    async fn step(&self, held: &Held) -> Result<Option<bool>, Error> {
        let (line, revision) = self.read().await?;
        let Some(mut ahead) = self.ahead(&line, held) else { return Ok(Some(false)) };
        // Who waits for a single holder looks at the one before it only: when somebody leaves, one is woken.
        let keys = match (self.slots, ahead.last()) {
            (_, None) => return Ok(Some(true)),
            (1, Some(last)) => Watched::Key(last.clone()),
            (_, Some(_)) => Watched::Prefix(self.prefix.clone().into()),
        };
        let filters = vec![EventKind::Delete];
        let watch = Watch { from_revision: revision + 1, filters, ..Watch::of(keys) };
        let mut watching = match self.client.watch(watch).await {
            Ok(watching) => watching,
            Err(error) => {
                let place = line.partition_point(|entry| entry.create_revision < held.fence());
                sleep(PAUSE_PER_PLACE * u32::try_from(place).unwrap_or(u32::MAX)).await;
                return Err(error);
            }
        };
        while ahead.len() >= self.slots {
            let Events { events, .. } = watching.next().await?;
            ahead.retain(|key| events.iter().all(|event| event.entry.key != key));
        }
        Ok(None)
    }

    /// Who stands in the way: nobody where its turn has come. `None` where it has no place any more.
    fn ahead(&self, line: &[KeyValue], held: &Held) -> Option<Vec<Bytes>> {
        let place = line.iter().position(|entry| entry.key == held.key())?;
        let first = if self.slots == 1 { place.saturating_sub(1) } else { 0 };
        let ahead = if place < self.slots { &[] } else { line.get(first..place)? };
        Some(ahead.iter().map(|entry| entry.key.clone()).collect())
    }

    /// All places, the first one first, and the revision at which it was so.
    async fn read(&self) -> Result<(Vec<KeyValue>, u64), Error> {
        loop {
            let (entries, revision) = self.entries().await?;
            let lacks_lease = |entry: &&KeyValue| {
                entry.lease == 0
                    && entry.key.len() == self.prefix.len() + NUMBER
                    && is_line_key(&entry.key)
            };
            match entries.iter().find(lacks_lease) {
                Some(place) => self.repair(place).await?,
                None => return Ok((in_order(&self.prefix, entries), revision)),
            }
        }
    }

    async fn entries(&self) -> Result<(Vec<KeyValue>, u64), Error> {
        self.client.whole(Range::of(KeyRange::prefix(self.prefix.clone()))).await
    }

    /// Older nodes accepted places without a lease. The owner may be alive and hold the lock, so the
    /// place goes back on the lease that its key names, and is removed only if there is no such lease.
    async fn repair(&self, place: &KeyValue) -> Result<(), Error> {
        let unchanged = Txn::new().if_mod_revision(place.key.clone(), place.mod_revision);
        let digits = String::from_utf8_lossy(&place.key[self.prefix.len()..]);
        if let Ok(lease @ 1..) = u64::from_str_radix(&digits, 16) {
            let attach = unchanged.clone().put_on(lease, place.key.clone(), place.value.clone());
            match self.client.transaction(attach).await {
                Err(error) if is_gone(&error) => {}
                attached => return attached.map(drop),
            }
        }
        self.client.transaction(unchanged.delete(place.key.clone())).await.map(drop)
    }
}

/// The places among the entries of a prefix. Another name may begin with this one and a `/`: its keys are longer.
pub(crate) fn in_order(prefix: &str, entries: impl IntoIterator<Item = KeyValue>) -> Vec<KeyValue> {
    let is_place = |entry: &KeyValue| entry.lease != 0 && entry.key.len() == prefix.len() + NUMBER;
    let mut line: Vec<KeyValue> = entries.into_iter().filter(is_place).collect();
    line.sort_by_key(|entry| entry.create_revision);
    line
}

pub(crate) fn contenders(line: Vec<KeyValue>, slots: usize) -> Vec<Contender> {
    let contender = |(place, entry): (usize, KeyValue)| Contender {
        value: entry.value,
        fence: entry.create_revision,
        lease: entry.lease,
        holds: place < slots,
    };
    line.into_iter().enumerate().map(contender).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(key: &str, create_revision: u64) -> KeyValue {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let value = "me".into();
        KeyValue { key, value, create_revision, mod_revision: 9, version: 1, lease: 7 }
    }

    #[test]
    fn who_came_first_is_first_and_other_names_do_not_count() {
        let keys = [
            entry("lock/a/00000000000000aa", 5),
            entry("lock/a/00000000000000bb", 3),
            entry("lock/a/b/00000000000000cc", 2),
            entry("lock/a/c", 1),
        ];
        let line = contenders(in_order("lock/a/", keys), 1);
        let told: Vec<_> = line.iter().map(|one| (one.fence, one.holds)).collect();
        assert_eq!(told, [(3, true), (5, false)]);
    }
}
