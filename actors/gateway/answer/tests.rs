#![expect(clippy::disallowed_methods, reason = "the whole encoder is the reference")]

use futures_util::FutureExt;
use quorate_protocol::random::Random;
use quorate_protocol::wire::client::{
    ErrorCode, Failure, KeyValue, Lease, OpResult, QueueItem, Resolved, Success, encode_answer,
};
use quorate_state::fair_shares::Shareholder;

use super::*;
use crate::budget::Pool;

struct Dice(Random);

impl Dice {
    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[usize::try_from(self.0.below(all.len() as u64)).unwrap()]
    }

    fn flag(&mut self) -> bool {
        self.pick(&[false, true])
    }

    /// A number at the edge of one of MessagePack's forms.
    fn number(&mut self) -> u64 {
        self.pick(&[1, 1 << 7, 1 << 8, 1 << 16, 1 << 32, u64::MAX]) - self.0.below(2)
    }

    fn bytes(&mut self) -> Bytes {
        let length = self.pick(&[0, 1, 20, 127, 128, 255, 256, 4_096, 4_097, 65_535, 65_536]);
        let mut bytes = self.0.draw().to_le_bytes()[..7].repeat(length / 7 + 1);
        bytes.truncate(length);
        bytes.into()
    }

    fn entry(&mut self) -> KeyValue {
        let [create_revision, mod_revision, version, lease] = [(); 4].map(|()| self.number());
        let [key, value] = [(); 2].map(|()| self.bytes());
        KeyValue { key, value, create_revision, mod_revision, version, lease }
    }

    fn item(&mut self) -> QueueItem {
        let error = self.maybe(|_| "no route".to_owned());
        QueueItem {
            number: self.number(),
            error,
            value: self.maybe(Self::bytes),
            ..QueueItem::default()
        }
    }

    fn maybe<T>(&mut self, make: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.pick(&[false, true, true]).then(|| make(self))
    }

    fn many<T>(&mut self, mut make: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.pick(&[0, 1, 2, 3, 16])).map(|_| make(self)).collect()
    }

    fn success(&mut self, depth: u64) -> Success {
        let [revision, index, count] = [(); 3].map(|()| self.number());
        let flag = self.flag();
        let entry = self.maybe(Self::entry);
        match self.0.below(if depth == 0 { 10 } else { 13 }) {
            0 => Success::Put { revision, index, previous: flag.then_some(entry) },
            1 => Success::Get { revision, index, entry },
            2 => {
                Success::Delete { revision, index, deleted: count, previous: flag.then_some(entry) }
            }
            3 => Success::CompareAndSwap { revision, index, swapped: flag, entry },
            4 => Success::Range {
                revision,
                index,
                entries: self.many(Self::entry),
                count,
                more: flag,
            },
            5 => {
                let previous = self.maybe(|dice| dice.many(Self::entry));
                Success::DeleteRange { revision, index, deleted: count, previous }
            }
            6 => {
                let keys = self.maybe(|dice| dice.many(Self::bytes));
                let left_ms = flag.then_some(count);
                Success::Lease(Lease { lease: index, ttl_ms: revision, left_ms, keys })
            }
            7 => Success::Append { revision, index, length: count },
            8 => {
                let item = self.maybe(Self::item).map(Box::new);
                Success::Queue { revision, index, item, dead: count, more: flag }
            }
            9 => Success::QueueItems { revision, index, items: self.many(Self::item), more: flag },
            10 if flag => Success::Resolved(Box::new(Resolved::Executed(self.result(depth - 1)))),
            10 => Success::Resolved(Box::new(Resolved::Forgotten)),
            _ => {
                let results = self.many(|dice| dice.success(depth - 1));
                Success::Transaction { revision, index, succeeded: flag, results }
            }
        }
    }

    fn result(&mut self, depth: u64) -> OpResult {
        if self.0.below(10) == 0 {
            return Err(Failure::new(ErrorCode::TooLarge, "ask for less"));
        }
        Ok(self.success(depth))
    }
}

fn charged(account: &Arc<Account>, body: Body) -> ChargedAnswer {
    let loads =
        || (Budget::new(1, 1, "none"), Owner { holder: Shareholder::Anybody, connection: 1 });
    ChargedAnswer::new(account, body, loads)
}

#[test]
fn the_pieces_of_any_native_answer_add_up_to_its_whole_encoding() {
    let account = Account::of(&Arc::new(Pool::default()));
    for seed in 0..500 {
        let mut dice = Dice(Random::new(seed));
        let (id, result) = (dice.number(), dice.result(2));
        let mut whole = BytesMut::new();
        encode_answer(&mut whole, id, &result);
        let mut answer = charged(&account, native::answer(id, result));
        assert_eq!(answer.length(), whole.len(), "seed {seed}");
        let mut pieces = Vec::new();
        while answer.length() > 0 {
            let most = dice.pick(&[1, 100, 16 << 10, 64 << 10]);
            pieces.extend_from_slice(&answer.piece(most).now_or_never().unwrap().unwrap());
        }
        assert!(pieces == whole, "seed {seed}");
        drop(answer);
        assert_eq!(account.pool().held(), 0, "seed {seed}");
    }
}

#[test]
fn answers_are_charged_for_their_entries_and_once_for_a_value_that_they_share() {
    let account = Account::of(&Arc::new(Pool::default()));
    let value = Bytes::from(vec![7; 1 << 20]);
    let entry = KeyValue { key: vec![1; 1_000].into(), value, ..Dice(Random::new(1)).entry() };
    let range = || {
        let entries = vec![entry.clone(); 100];
        let range = Success::Range { revision: 1, index: 1, entries, count: 100, more: false };
        charged(&account, native::answer(1, Ok(range)))
    };
    let mut answers = [range(), range()];
    assert!((200_000..300_000).contains(&(account.held() - (1 << 20))));
    let piece = answers[0].piece(16 << 10).now_or_never().unwrap().unwrap();
    assert!((16 << 10..17 << 10).contains(&piece.len()));
}
