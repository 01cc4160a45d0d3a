//! A node's keys, and the results that it has for JWTs.
//!
//! No client thread checks a signature. The checks run one at a time at a lower priority, so bad JWTs
//! can use a part of one core at most. They delay no client whose JWT is known, and cannot push its
//! result out of the cache.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use quorate_sync::Published;
use tokio::sync::Semaphore;

use super::Refusal;
use super::cache::Cache;
use super::key_file::KeyFile;
use super::public_key::{Algorithm, PublicKey};
use super::rules::{Claims, Rules};
use super::token::Token;
use crate::runtime::logging::{Repeated, or_unknown};
use crate::runtime::tasks;

const CACHED_GENUINE: usize = 10_000;
const CACHED_REFUSED: usize = 1_000;
/// Addresses are spread over this many queues.
const QUEUES: u64 = 64;

/// A JWT whose signature and claims are right. It may have expired.
#[derive(Debug)]
pub(crate) struct Genuine {
    pub(crate) claims: Claims,
    key: Arc<PublicKey>,
}

/// The result for a JWT.
pub(crate) type Verdict = Result<Arc<Genuine>, Refusal>;

/// Verifies JWTs with the keys of one file.
#[derive(Debug)]
pub struct Verifier {
    pub(crate) rules: Rules,
    path: PathBuf,
    file: Published<KeyFile>,
    /// Why the file could not be used at the last reload.
    fault: Published<Option<String>>,
    /// Counts the changes of the keys. It rises after they are published.
    changes: AtomicU64,
    genuine: Cache<Arc<Genuine>>,
    /// Each with the count of changes that it holds for: a new key may fit.
    refused: Cache<(u64, Refusal)>,
    /// Only the first of each queue waits for `turn`, so a flood from one address takes one place.
    queues: Vec<Semaphore>,
    spread: RandomState,
    turn: Arc<Semaphore>,
    checks: Counter,
    refusals: Family<[(&'static str, &'static str); 1], Counter>,
    logged_logins: Repeated,
    logged_refusals: Repeated,
}

impl Verifier {
    /// Reads the keys.
    ///
    /// # Errors
    /// A sentence that names the file, and says why it cannot be used.
    pub fn open(path: PathBuf, rules: Rules) -> Result<Self, String> {
        Ok(Self {
            file: Published::new(KeyFile::read(&path, rules.rsa)?),
            rules,
            path,
            fault: Published::default(),
            changes: AtomicU64::new(0),
            genuine: Cache::new(CACHED_GENUINE),
            refused: Cache::new(CACHED_REFUSED),
            queues: (0..QUEUES).map(|_| Semaphore::new(1)).collect(),
            spread: RandomState::new(),
            turn: Arc::new(Semaphore::new(1)),
            checks: Counter::default(),
            refusals: Family::default(),
            logged_logins: Repeated::default(),
            logged_refusals: Repeated::default(),
        })
    }

    /// Whether the file has keys that [`Self::open`] would take, if `rsa` is the algorithm of RSA keys.
    #[must_use]
    pub fn can_read(path: &Path, rsa: Algorithm) -> bool {
        KeyFile::read(path, rsa).is_ok()
    }

    /// Names the file, its keys and those that were left out.
    #[must_use]
    pub fn describe(&self) -> String {
        let file = self.file.get();
        let keys = format!("{} has {}", self.path.display(), file.describe());
        [&[keys][..], &file.warnings[..]].concat().join("; ")
    }

    /// Reads the file again, and logs what has changed. Only one thread may call this.
    ///
    /// # Errors
    /// If the file cannot be used. The old keys then stay.
    pub fn reload(&self) -> Result<(), String> {
        let read = KeyFile::read(&self.path, self.rules.rsa);
        let fault = read.as_ref().err().cloned();
        let is_news = fault != self.fault.copy();
        self.fault.set(fault);
        let new = read.inspect_err(|why| {
            if is_news {
                log::warn!("jwt: the old keys stay in use: {why}");
            }
        })?;
        let old = self.file.get();
        if is_news || new.keys != old.keys || new.describe() != old.describe() {
            self.file.set(new);
            self.changes.fetch_add(1, Ordering::SeqCst);
            log::info!("audit: jwt.keys reloaded: {}", self.describe());
        }
        Ok(())
    }

    /// Adds the metrics of JWTs to a scrape.
    pub fn register_metrics(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("quorate_jwt");
        let keys = ConstGauge::new(self.file.get().keys.len() as f64);
        registry.register("keys", "Public keys in use", keys);
        let is_broken = ConstGauge::new(i64::from(self.fault.get().is_some()));
        registry.register("keys_broken", "1 while the file of keys cannot be used", is_broken);
        registry.register("checks", "JWTs that were verified", self.checks.clone());
        registry.register("refusals", "Refused JWTs, by cause", self.refusals.clone());
    }

    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::SeqCst)
    }

    /// Whether the key that has signed this JWT is still in the file.
    pub(crate) fn trusts(&self, genuine: &Genuine) -> bool {
        self.file.get().keys.contains(&genuine.key)
    }

    pub(crate) fn cached(&self, token: &Token) -> Option<Verdict> {
        if let Some(genuine) = self.genuine.get(&token.hash) {
            return Some(Ok(genuine));
        }
        let (changes, refusal) = self.refused.get(&token.hash)?;
        (changes == self.changes()).then_some(Err(refusal))
    }

    /// Verifies a JWT, unless another call does that first. `None` if the node is stopping.
    pub(crate) async fn check(
        self: Arc<Self>,
        token: Token,
        from: Option<IpAddr>,
    ) -> Option<Verdict> {
        let queue = usize::try_from(self.spread.hash_one(from) % QUEUES).ok()?;
        let _first = self.queues[queue].acquire().await.ok()?;
        // Calls with one new JWT come in crowds, which need not wait for other addresses.
        if let Some(verdict) = self.cached(&token) {
            return Some(verdict);
        }
        let turn = Arc::clone(&self.turn).acquire_owned().await.ok()?;
        let verifier = Arc::clone(&self);
        let work = move || {
            // The work holds the turn, because it goes on if its client hangs up.
            let _turn = turn;
            verifier.cached(&token).unwrap_or_else(|| verifier.verify(&token))
        };
        tasks::spawn_blocking(work).await.ok()
    }

    fn verify(&self, token: &Token) -> Verdict {
        self.checks.inc();
        let changes = self.changes();
        let verdict = token.verify(&self.file.get().keys).and_then(|(key, claims)| {
            Ok(Arc::new(Genuine { claims: self.rules.check(&claims)?, key }))
        });
        match &verdict {
            Ok(genuine) => self.genuine.insert(token.hash, Arc::clone(genuine)),
            Err(refusal) => self.refused.insert(token.hash, (changes, *refusal)),
        }
        verdict
    }

    pub(crate) fn record_login(&self, claims: &Claims, from: Option<IpAddr>) {
        let Claims { name, subject, .. } = claims;
        let from = or_unknown(from);
        let line = format!("audit: {name:?} from {from}: login with a JWT of {subject:?}");
        if self.logged_logins.is_due(&line) {
            log::info!("{line}");
        }
    }

    /// etcd's API has one error for all causes, so this is where its users find theirs.
    pub(crate) fn record_refusal(&self, refusal: Refusal, text: &str, from: Option<IpAddr>) {
        self.refusals.get_or_create(&[("cause", refusal.label())]).inc();
        let line = format!("audit: a login from {} is refused: {text}", or_unknown(from));
        if self.logged_refusals.is_due(&line) {
            log::info!("{line}");
        }
    }
}
