//! The model's sizes, its quotas of prefixes and its limit on replies. It counts everything again
//! whenever it needs a size.

use super::*;
use crate::kv::Account;

type Keys = BTreeMap<Bytes, KeyValue>;

/// Any log, with a few limits that are low enough to be reached.
pub(super) fn any_limited_log() -> impl Strategy<Value = Vec<Command>> {
    // A key counts about 450 bytes without its value.
    let quota = ("[a-d]", prop_oneof![1 => Just(0), 9 => 430..480_u64]).prop_map(|(key, limit)| {
        let op = WriteOp::SetQuota { prefix: bytes(&key), bytes: limit };
        Command::Write { session: 0, id: 0, acked: 0, value_bytes: VALUE_BYTES, op }
    });
    let replies = (0..1_200_u64).prop_map(|bytes| Command::LimitReplies { bytes });
    let limits = prop::collection::vec((4..60_usize, prop_oneof![2 => quota, 1 => replies]), 0..6);
    (any_log(), limits).prop_map(|(mut log, limits)| {
        for (place, limit) in limits {
            log.insert(place.min(log.len()), limit);
        }
        log
    })
}

fn size(keys: &Keys, prefix: &[u8]) -> u64 {
    let under = keys.values().filter(|entry| entry.key.starts_with(prefix));
    under.map(|entry| entry_bytes(entry) + 448).sum()
}

fn entry_bytes(entry: &KeyValue) -> u64 {
    (entry.key.len() + entry.value.len()) as u64
}

fn entries_in(success: &Success) -> Vec<&KeyValue> {
    match success {
        Success::Put { previous, .. } | Success::Delete { previous, .. } => {
            previous.iter().flatten().collect()
        }
        Success::Get { entry, .. } | Success::CompareAndSwap { entry, .. } => {
            entry.iter().collect()
        }
        Success::Range { entries, .. } => entries.iter().collect(),
        Success::DeleteRange { previous, .. } => previous.iter().flatten().collect(),
        Success::Transaction { results, .. } => results.iter().flat_map(entries_in).collect(),
        _ => Vec::new(),
    }
}

fn has_appended(success: &Success) -> bool {
    match success {
        Success::Transaction { results, .. } => results.iter().any(has_appended),
        other => matches!(other, Success::Append { .. }),
    }
}

impl ModelSession {
    fn reply_bytes(&self) -> u64 {
        let bytes = |reply: &Option<Result<Success, ErrorCode>>| {
            let Some(Ok(success)) = reply else { return 0 };
            let is_list =
                matches!(success, Success::Transaction { .. } | Success::DeleteRange { .. });
            let overhead = if is_list { 64 } else { 0 };
            entries_in(success).into_iter().map(|entry| entry_bytes(entry) + overhead).sum()
        };
        self.executed.range(self.mark() + 1..).map(|(_, reply)| 192 + bytes(reply)).sum()
    }
}

impl Model {
    pub(super) fn account(&self) -> Account {
        Account {
            keys: size(&self.data, b""),
            leases: 192 * self.leases.len() as u64,
            sessions: 256 * self.sessions.len() as u64,
            replies: self.sessions.values().map(ModelSession::reply_bytes).sum(),
            access: 0,
        }
    }

    /// Beyond the limit, the largest session forgets its oldest reply until an eighth is free.
    pub(super) fn limit_replies(&mut self) {
        if self.reply_limit == 0 || self.account().replies <= self.reply_limit {
            return;
        }
        while self.account().replies > self.reply_limit - self.reply_limit / 8 {
            let largest = self.sessions.values_mut().max_by_key(|it| it.reply_bytes()).unwrap();
            largest.acked = *largest.executed.range(largest.mark() + 1..).next().unwrap().0;
        }
    }

    pub(super) fn set_quota(&mut self, prefix: Bytes, bytes: u64) -> Success {
        let from = bytes.max(size(&self.data, &prefix));
        self.quotas.insert(prefix, (bytes, from));
        self.quotas.retain(|_, (bytes, _)| *bytes > 0);
        Success::Put { revision: self.revision, index: self.index, previous: None }
    }

    /// Executes a write, and takes it back if a quota has no room for it.
    pub(super) fn execute_within_quotas(&mut self, op: WriteOp) -> Result<Success, ErrorCode> {
        let before = self.data.clone();
        let revision = self.revision;
        let success = self.execute(op)?;
        let mut quotas = self.quotas.clone();
        for (prefix, (bytes, from)) in &mut quotas {
            let (was, is) = (size(&before, prefix), size(&self.data, prefix));
            if is <= was.max(*bytes) {
                continue;
            }
            *from = was.clamp(*bytes, *from);
            let is_new = |key: &Bytes| key.starts_with(prefix) && !before.contains_key(key);
            if self.data.keys().any(is_new) || has_appended(&success) || is > *from + *bytes / 16 {
                self.data = before;
                self.revision = revision;
                return Err(ErrorCode::Overloaded);
            }
        }
        self.quotas = quotas;
        Ok(success)
    }
}
