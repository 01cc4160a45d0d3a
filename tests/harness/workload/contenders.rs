//! Clients that compete for locks, and record when they hold them.

use std::sync::Arc;
use std::time::Duration;

use quorate_client::Lock;
use quorate_etcd::messages::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{LeaseOp, Op, Success};
use quorate_sim::chance::Chance;
use quorate_sim::plan::Workload;
use tokio::time::{sleep, timeout};

use super::{Load, Round};
use crate::Cluster;
use crate::etcd::Member;
use crate::etcd::translate::revision;
use crate::recorder::{Hold, Recorder};

const NATIVE_LOCK: &str = "native";
const ETCD_LOCK: &str = "mutex";

/// The client numbers of the contenders for each lock.
const CONTENDERS: std::ops::Range<u64> = 200..203;

/// Short enough that some holders lose their lease during a fault.
const TTL: Duration = Duration::from_secs(2);

/// The longest time with the lock, and the longest pause after a failure.
const HOLD_US: u64 = 100_000;

/// Whether a lock wrote this key. Such writes are not in the history.
#[must_use]
pub fn is_lock_key(key: &[u8]) -> bool {
    key.starts_with(b"lock/") || key.starts_with(ETCD_LOCK.as_bytes())
}

pub(super) fn start(load: &mut Load, cluster: &Cluster, workload: &Workload) {
    for number in CONTENDERS {
        let chance = |name| Chance::stream(load.seed, name, number, 0);
        let client = load.builder(workload, number).endpoints(cluster.endpoints()).start();
        let lock = client.expect("there are endpoints").lock(NATIVE_LOCK).ttl(TTL);
        let recorder = Arc::clone(&load.recorder);
        let native = Native { lock, chance: chance(NATIVE_LOCK), recorder: Arc::clone(&recorder) };
        let etcd =
            Etcd { number, members: load.members(cluster), chance: chance(ETCD_LOCK), recorder };
        load.repeat(native);
        load.repeat(etcd);
    }
}

struct Native {
    lock: Lock,
    chance: Chance,
    recorder: Arc<Recorder>,
}

impl Round for Native {
    async fn round(&mut self) {
        let held = self.lock.acquire_within(TTL).await;
        let from = self.recorder.now();
        sleep(Duration::from_micros(self.chance.below(HOLD_US))).await;
        let Ok(Some(held)) = held else { return };
        let until = self.recorder.now();
        if !held.is_lost() {
            let key = held.key().clone();
            let hold = Hold { lock: NATIVE_LOCK, key, fence: held.fence(), from, until };
            self.recorder.record().holds.push(hold);
            self.recorder.cover("native lock");
        }
        // If this fails, the lease expires.
        drop(held.release().await);
    }
}

struct Etcd {
    number: u64,
    members: Vec<Member>,
    chance: Chance,
    recorder: Arc<Recorder>,
}

impl Round for Etcd {
    /// Takes a new lease each time, so that a late unlock cannot release the lock of a later round.
    async fn round(&mut self) {
        let number = self.number;
        let began = self.recorder.now();
        let ttl_ms = TTL.as_secs() * 1_000;
        let grant = Op::Lease(LeaseOp::Grant { lease: 0, ttl_ms });
        let Outcome::Done(Success::Lease(lease)) = self.any_member().call(number, &grant).await
        else {
            return self.pause().await;
        };
        let safe_until = began + lease.ttl_ms * 1_000;
        if let Some(granted) = self.acquire(lease.lease, safe_until).await {
            let from = self.recorder.now();
            self.pause().await;
            let until = self.recorder.now().min(safe_until);
            let key = granted.key;
            if from < until {
                let fence = revision(granted.header);
                let hold = Hold { lock: ETCD_LOCK, key: key.clone(), fence, from, until };
                self.recorder.record().holds.push(hold);
                self.recorder.cover("etcd's lock");
            }
            let request = UnlockRequest { key };
            drop(self.member().unary::<UnlockResponse>("/v3lockpb.Lock/Unlock", &request).await);
        }
        self.member().call(number, &Op::Lease(LeaseOp::Revoke(lease.lease))).await;
    }
}

impl Etcd {
    /// Asks one member after another for the lock, with the same lease. It often abandons a call at
    /// once, so that the retry may overtake that call.
    async fn acquire(&mut self, lease: u64, safe_until: u64) -> Option<LockResponse> {
        let request = LockRequest { name: ETCD_LOCK.into(), lease: lease.cast_signed() };
        while self.recorder.now() < safe_until {
            let patience = Duration::from_millis(self.chance.pick(&[1, 3, 30, 500, 500]));
            let call = self.any_member().unary("/v3lockpb.Lock/Lock", &request);
            match timeout(patience, call).await {
                Ok(Ok(granted)) => return Some(granted),
                Ok(Err(Outcome::Unknown { reason, .. }))
                    if reason.contains("session is expired")
                        && self.recorder.now() < safe_until =>
                {
                    let failure =
                        format!("lease {lease:x} is alive, and its lock call got: {reason}");
                    self.recorder.record().failures.push(failure);
                }
                Ok(Err(_)) => self.pause().await,
                Err(_) => self.recorder.cover("abandoned lock call"),
            }
        }
        None
    }

    fn any_member(&mut self) -> &Member {
        let place = self.chance.below(self.members.len() as u64);
        self.members.swap(0, usize::try_from(place).unwrap_or(0));
        self.member()
    }

    /// The member that was asked last. If it granted the lock, it is likely to be reachable.
    fn member(&self) -> &Member {
        &self.members[0]
    }

    async fn pause(&mut self) {
        sleep(Duration::from_micros(self.chance.below(HOLD_US))).await;
    }
}
