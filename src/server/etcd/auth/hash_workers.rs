//! Runs password hashes on other threads, and limits their number and rate.
//!
//! Each pair of name and address runs one hash at a time, and waits after a wrong password, so
//! guessing is slow. Behind a proxy, many clients share one address, so they must not block each
//! other. Other names are not delayed, and no turn is spent on a password that is known to be wrong
//! or on a caller that has left.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, Hash, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_actors::budget::{Budget, Owner, Turn};
use quorate_actors::runtime::tasks;
use quorate_etcd::Error;
use quorate_state::fair_shares::Shareholder;
use quorate_state::kv::users::Password;
use quorate_sync::Mutex;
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

/// What happens to a login.
enum Admission {
    /// Its password is hashed, while it holds the turn of its name and address.
    Hash(Turn),
    /// Its password is known to be wrong. It is refused after this pause.
    Refuse(Duration),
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
        let admission = self.admit(call.client.from, name, self.owner(call), attempt);
        let turn = match call.client.waiting(admission).await? {
            Admission::Hash(turn) => turn,
            Admission::Refuse(pause) => {
                sleep(pause).await;
                return Ok(None);
            }
        };
        let shared = Arc::clone(&call.api.shared);
        let thread = self.thread(call).await?;
        // The task keeps the turn even if the client hangs up.
        let task = tasks::spawn(async move {
            let token = hash(thread, move || passwords::verify(&password, &stored)).await?;
            if token.is_none() {
                shared.passwords.reject(attempt, turn, sleep(PAUSE)).await;
            }
            Ok(token)
        });
        task.await.map_err(|_| Error::STOPPED)?
    }

    /// Waits until the attempt with this fingerprint may be hashed, or needs no hash.
    async fn admit(
        &self,
        from: Option<IpAddr>,
        name: &str,
        owner: Owner,
        attempt: u64,
    ) -> Result<Admission, Error> {
        if self.wrong.lock().contains(&attempt) {
            return Ok(Admission::Refuse(PAUSE));
        }
        let turn = self.queue(from, name).take_within(Some(LONGEST_WAIT), owner, 1).await?;
        // A client that has retried may have several copies of one attempt in the queue.
        if self.wrong.lock().contains(&attempt) {
            return Ok(Admission::Refuse(Duration::ZERO));
        }
        Ok(Admission::Hash(turn))
    }

    /// Notes a wrong password, and passes its turn on after the pause.
    async fn reject(&self, attempt: u64, turn: Turn, pause: impl Future) {
        self.remember(attempt);
        pause.await;
        drop(turn);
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
        Owner {
            holder: Shareholder::Address(self.fingerprint(call.client.from)),
            ..call.client.owner()
        }
    }

    fn queue(&self, from: Option<IpAddr>, name: &str) -> Budget {
        let mut queues = self.queues.lock();
        queues.retain(|_, queue| !queue.is_unused());
        let new = || Budget::new(1, usize::MAX, SUBJECT);
        queues.entry((from, self.fingerprint(name))).or_insert_with(new).clone()
    }

    fn remember(&self, attempt: u64) {
        let mut wrong = self.wrong.lock();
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

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures_util::FutureExt;
    use futures_util::future::LocalBoxFuture;

    use super::*;

    type Login<'a> = LocalBoxFuture<'a, Admission>;

    const OWNER: Owner = Owner { holder: Shareholder::Address(1), connection: 0 };

    /// The runtime is entered but never run, so no timer fires. A test ends each pause itself.
    fn with_stopped_clock(test: impl FnOnce(&Hashing)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let _entered = runtime.enter();
        test(&Hashing::new(u64::MAX));
    }

    fn login(hashing: &Hashing, connection: u64, attempt: u64) -> Login<'_> {
        hashing
            .admit(None, "root", Owner { connection, ..OWNER }, attempt)
            .map(Result::unwrap)
            .boxed_local()
    }

    #[track_caller]
    fn waiting(mut login: Login<'_>) -> Login<'_> {
        assert!(login.as_mut().now_or_never().is_none(), "the login does not wait");
        login
    }

    #[track_caller]
    fn turn_of(login: impl Future<Output = Admission>) -> Turn {
        let Some(Admission::Hash(turn)) = login.now_or_never() else { panic!("no turn") };
        turn
    }

    #[test]
    fn each_guess_gets_its_turn_after_the_pause_of_the_one_before() {
        with_stopped_clock(|hashing| {
            let mut turn = turn_of(login(hashing, 0, 0));
            let guesses: Vec<_> = (1..=10).map(|it| waiting(login(hashing, it, it))).collect();
            for (attempt, next) in (0..).zip(guesses) {
                let (end, pause) = tokio::sync::oneshot::channel();
                let mut rejection = Box::pin(hashing.reject(attempt, turn, pause));
                assert!(rejection.as_mut().now_or_never().is_none());
                let next = waiting(next);
                end.send(()).unwrap();
                rejection.now_or_never().unwrap();
                turn = turn_of(next);
            }
        });
    }

    #[test]
    fn a_login_waits_for_only_one_queued_guess_of_another_connection() {
        with_stopped_clock(|hashing| {
            let turn = turn_of(login(hashing, 0, 0));
            let mut guesses: Vec<_> = (1..100).map(|it| waiting(login(hashing, 0, it))).collect();
            let modest = waiting(login(hashing, 1, 100));
            drop(turn);
            drop(turn_of(guesses.remove(0)));
            drop(turn_of(modest));
        });
    }

    #[test]
    fn no_turn_is_spent_on_a_known_wrong_password_or_on_a_caller_that_left() {
        with_stopped_clock(|hashing| {
            let turn = turn_of(login(hashing, 0, 7));
            let copy = waiting(login(hashing, 1, 7));
            drop(waiting(login(hashing, 2, 8)));
            let modest = waiting(login(hashing, 3, 9));
            hashing.reject(7, turn, ready(())).now_or_never().unwrap();
            assert!(matches!(copy.now_or_never(), Some(Admission::Refuse(it)) if it.is_zero()));
            let _busy = turn_of(modest);
            let retry = login(hashing, 4, 7).now_or_never();
            assert!(matches!(retry, Some(Admission::Refuse(it)) if it == PAUSE));
        });
    }

    #[test]
    fn a_guess_delays_no_other_name_or_address() {
        with_stopped_clock(|hashing| {
            let _busy = turn_of(login(hashing, 0, 0));
            for (from, name) in [(None, "other"), (Some(IpAddr::from([10, 0, 0, 1])), "root")] {
                drop(turn_of(hashing.admit(from, name, OWNER, 1).map(Result::unwrap)));
            }
        });
    }
}
