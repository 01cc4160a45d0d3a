//! Runs password hashes on other threads, and limits their number and rate.
//!
//! Each pair of name and address runs one hash at a time, and waits after a wrong password, so
//! guessing is slow. Behind a proxy, many clients share one address, so they must not block each
//! other. Other names are not delayed, and no turn is spent on a password that is known to be wrong
//! or on a caller that has left.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, Hash, RandomState};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_actors::budget::{Budget, Owner, Turn};
use quorate_actors::runtime::tasks;
use quorate_core::kv::users::Password;
use quorate_etcd::Error;
use tokio::time::sleep;

use super::{Call, passwords};

/// Two hashes run at once, or only one if the node has less memory than this. Each takes a core and
/// 19 MiB.
const MEMORY_FOR_TWO: u64 = 512 << 20;
/// How many logins may be under way, and how many more may wait to begin.
const LOGINS: usize = 512;
const WAITING: usize = 8 * LOGINS;
/// How long a call waits for its turn.
const LONGEST_WAIT: Duration = Duration::from_secs(15);
/// The pause after a wrong password.
const PAUSE: Duration = Duration::from_millis(200);
/// How many wrong passwords are remembered.
const REMEMBERED: usize = 1_024;
/// The name of these limits in a refusal. Other limits are named by their setting, but these have
/// none.
const SUBJECT: &str = "logins";

/// The queues for password hashes.
pub(in crate::etcd) struct Hashing {
    logins: Budget,
    threads: Budget,
    /// One turn for each address and name.
    queues: Mutex<HashMap<(Option<IpAddr>, u64), Budget>>,
    /// The fingerprints of recent wrong passwords.
    wrong: Mutex<VecDeque<u64>>,
    /// Computes the fingerprints. Its key is random, so a fingerprint does not help to guess a
    /// password.
    hasher: RandomState,
}

impl Hashing {
    pub(in crate::etcd) fn new(memory_bytes: u64) -> Self {
        let threads = if memory_bytes < MEMORY_FOR_TWO { 1 } else { 2 };
        Self {
            logins: Budget::new(LOGINS, WAITING, SUBJECT),
            threads: Budget::new(threads, usize::MAX, SUBJECT),
            queues: Mutex::default(),
            wrong: Mutex::default(),
            hasher: RandomState::new(),
        }
    }

    /// The login token, if `password` is the one that is stored for `name`.
    pub(super) async fn verify(
        &self,
        call: &Call,
        name: &str,
        password: String,
        stored: Password,
    ) -> Result<Option<String>, Error> {
        let login = self.logins.take_within(Some(LONGEST_WAIT), self.owner(call), 1);
        let _login = call.client.waiting(login).await?;
        let attempt = self.fingerprint((name, &password, stored.salt, stored.token_hash));
        if lock(&self.wrong).contains(&attempt) {
            sleep(PAUSE).await;
            return Ok(None);
        }
        let queue = self.queue(call.client.from, name);
        let turn = queue.take_within(Some(LONGEST_WAIT), self.owner(call), 1);
        let turn = call.client.waiting(turn).await?;
        // A client that has retried may have several copies of one attempt in the queue.
        if lock(&self.wrong).contains(&attempt) {
            return Ok(None);
        }
        let shared = Arc::clone(&call.api.shared);
        let thread = self.thread(call).await?;
        // The task keeps the turn even if the client hangs up.
        let task = tasks::spawn(async move {
            let token = hash(thread, move || passwords::verify(&password, &stored)).await?;
            if token.is_none() {
                shared.passwords.remember(attempt);
                sleep(PAUSE).await;
            }
            drop(turn);
            Ok(token)
        });
        task.await.map_err(|_| Error::STOPPED)?
    }

    /// Runs the hash of a new password.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        call: &Call,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        hash(self.thread(call).await?, work).await
    }

    async fn thread(&self, call: &Call) -> Result<Turn, Error> {
        let thread = self.threads.take_within(Some(LONGEST_WAIT), self.owner(call), 1);
        Ok(call.client.waiting(thread).await?)
    }

    /// Logins have no token yet, so the queues give turns by address, and then by connection.
    fn owner(&self, call: &Call) -> Owner {
        Owner { token: self.fingerprint(call.client.from), ..call.client.owner() }
    }

    fn queue(&self, from: Option<IpAddr>, name: &str) -> Budget {
        let mut queues = lock(&self.queues);
        queues.retain(|_, queue| !queue.is_unused());
        let new = || Budget::new(1, usize::MAX, SUBJECT);
        queues.entry((from, self.fingerprint(name))).or_insert_with(new).clone()
    }

    fn remember(&self, attempt: u64) {
        let mut wrong = lock(&self.wrong);
        wrong.truncate(REMEMBERED - 1);
        wrong.push_front(attempt);
    }

    fn fingerprint(&self, of: impl Hash) -> u64 {
        self.hasher.hash_one(of)
    }
}

async fn hash<T: Send + 'static>(
    thread: Turn,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let hashing = tasks::spawn_blocking(move || (work(), drop(thread)).0);
    hashing.await.map_err(|_| Error::STOPPED)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
