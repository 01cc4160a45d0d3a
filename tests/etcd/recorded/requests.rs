//! Generates random key and lease requests. Any change here needs a new recording.

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};

use crate::etcd::b64;

/// etcd's sort keeps equal entries in key order only up to twelve entries.
const KEYS: [&[u8]; 12] =
    [b"\0", b"a", b"a\0", b"a/1", b"a/2", b"a0", b"b", b"b/1", b"b\xff", b"c", b"d", b"\xff\xff"];
const VALUES: [&[u8]; 6] =
    [b"", b"1", b"10", b"2", b"\xfb\xff", b"a value that is longer than the others"];
const LEASES: [i64; 4] = [1, 2, 1 << 53, i64::MAX];

pub(super) struct Requests {
    random: Xoshiro256PlusPlus,
    /// The store's revision. Revisions in requests are near it.
    revision: i64,
}

impl Requests {
    pub(super) fn new(seed: u64) -> Self {
        Self { random: Xoshiro256PlusPlus::seed_from_u64(seed), revision: 1 }
    }

    /// Learns the store's revision from a response.
    pub(super) fn observe(&mut self, response: &Value) {
        if let Some(revision) = response["header"]["revision"].as_str() {
            self.revision = revision.parse().unwrap();
        }
    }

    /// The next request, with its path below `/v3`.
    pub(super) fn next(&mut self) -> (&'static str, Value) {
        match self.below(100) {
            0..22 => ("/kv/put", self.put()),
            22..47 => ("/kv/range", self.range()),
            47..50 => ("/kv/deleterange", self.delete(true)),
            50..78 => ("/kv/txn", self.txn(2, true)),
            78..87 => ("/kv/txn", self.txn(2, false)),
            87..89 => ("/kv/compaction", json!({"revision": self.revision(), "physical": true})),
            89..94 => {
                // No lease may expire during a run.
                let ttl = self.pick(&[3_600_i64, 86_400, 9_000_000_000, 9_000_000_001]);
                ("/lease/grant", json!({"ID": self.lease(), "TTL": ttl}))
            }
            94 => ("/lease/revoke", json!({"ID": self.lease()})),
            95..98 => ("/lease/timetolive", json!({"ID": self.lease(), "keys": self.one_in(2)})),
            98 => ("/lease/keepalive", json!({"ID": self.lease()})),
            _ => ("/lease/leases", json!({})),
        }
    }

    fn put(&mut self) -> Value {
        let mut put = json!({"key": self.key()});
        put[self.pick(&["prev_kv", "prevKv"])] = self.one_in(2).into();
        let ignore_value = self.one_in(12);
        let ignore_lease = self.one_in(12);
        put["ignore_value"] = ignore_value.into();
        put["ignore_lease"] = ignore_lease.into();
        if !ignore_value || self.one_in(15) {
            put["value"] = self.value();
        }
        if self.one_in(if ignore_lease { 15 } else { 4 }) {
            put["lease"] = self.lease();
        }
        put
    }

    fn range(&mut self) -> Value {
        let mut range = if self.one_in(4) { json!({"key": self.key()}) } else { self.keys(true) };
        if self.one_in(2) {
            range["limit"] = (self.below(7) - 1).into();
        }
        if self.one_in(2) {
            range["sort_order"] = self.variant(&["NONE", "ASCEND", "DESCEND"]);
            range["sort_target"] = self.variant(&["KEY", "VERSION", "CREATE", "MOD", "VALUE"]);
        }
        if self.one_in(4) {
            range["revision"] = self.revision().into();
        }
        for filter in ["min_mod", "max_mod", "min_create", "max_create"] {
            if self.one_in(10) {
                range[format!("{filter}_revision")] = self.operand().into();
            }
        }
        for flag in ["keys_only", "count_only", "serializable"] {
            if self.one_in(8) {
                range[flag] = true.into();
            }
        }
        range
    }

    fn delete(&mut self, may_be_unbounded: bool) -> Value {
        let mut delete =
            if self.one_in(4) { self.keys(may_be_unbounded) } else { json!({"key": self.key()}) };
        delete["prev_kv"] = self.one_in(2).into();
        delete
    }

    fn txn(&mut self, depth: u32, may_write: bool) -> Value {
        let compare: Value = (0..self.below(3)).map(|_| self.compare()).collect();
        let success: Value = (0..self.below(5)).map(|_| self.op(depth, may_write)).collect();
        let failure: Value = (0..self.below(4)).map(|_| self.op(depth, may_write)).collect();
        json!({"compare": compare, "success": success, "failure": failure})
    }

    fn op(&mut self, depth: u32, may_write: bool) -> Value {
        match self.below(500) {
            0 => json!({}),
            1..90 if depth > 0 => json!({"request_txn": self.txn(depth - 1, may_write)}),
            90..240 if may_write => json!({"request_put": self.put()}),
            // Deletes are bounded here. etcd's check for duplicate keys misses an unbounded delete,
            // and etcd then cannot execute a put that keeps the value of a deleted key.
            240..290 if may_write => json!({"requestDeleteRange": self.delete(false)}),
            _ => json!({"request_range": self.range()}),
        }
    }

    fn compare(&mut self) -> Value {
        let mut compare = if self.one_in(5) { self.keys(true) } else { json!({"key": self.key()}) };
        let (target, field, operand) = match self.below(5) {
            0 => ("VERSION", "version", (self.below(6) - 1).into()),
            1 => ("CREATE", "create_revision", self.operand().into()),
            2 => ("MOD", "mod_revision", self.operand().into()),
            3 => ("VALUE", "value", self.value()),
            _ => ("LEASE", "lease", self.lease()),
        };
        compare["result"] = self.variant(&["EQUAL", "GREATER", "LESS", "NOT_EQUAL"]);
        if !self.one_in(15) {
            compare["target"] = target.into();
        }
        if !self.one_in(8) {
            compare[field] = operand;
        }
        compare
    }

    /// A range, which may be empty or end before it starts.
    fn keys(&mut self, may_be_unbounded: bool) -> Value {
        if may_be_unbounded && self.one_in(2) {
            return json!({"key": b64(self.pick(&KEYS[..6])), "range_end": b64([0])});
        }
        json!({"key": b64(self.pick(&KEYS[..8])), "range_end": b64(self.pick(&KEYS[3..]))})
    }

    fn key(&mut self) -> String {
        if self.one_in(300) { String::new() } else { b64(self.pick(&KEYS)) }
    }

    fn value(&mut self) -> Value {
        b64(self.pick(&VALUES)).into()
    }

    fn lease(&mut self) -> Value {
        let id = self.pick(&LEASES);
        if self.one_in(2) { id.into() } else { id.to_string().into() }
    }

    fn revision(&mut self) -> i64 {
        (self.revision + 2 - self.below(30)).max(0)
    }

    fn operand(&mut self) -> i64 {
        if self.one_in(6) { -self.below(2) } else { self.revision() }
    }

    /// A value of an enum, by name or by number.
    fn variant(&mut self, names: &[&str]) -> Value {
        let number = self.index(names.len());
        if self.one_in(3) { number.into() } else { names[number].into() }
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())]
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.index(count) == 0
    }

    fn below(&mut self, end: usize) -> i64 {
        self.index(end).try_into().unwrap()
    }

    /// Uses only the raw bits, which stay the same in every version of `rand`.
    fn index(&mut self, len: usize) -> usize {
        (self.random.next_u64() % len as u64).try_into().unwrap()
    }
}
