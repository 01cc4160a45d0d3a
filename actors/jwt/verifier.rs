//! A node's issuers, and the results that it has for JWTs.
//!
//! No client thread checks a signature. The checks run one at a time at a lower priority, so bad JWTs
//! can use a part of one core at most. They delay no client whose JWT is known, and cannot push its
//! result out of the cache.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use tokio::sync::Semaphore;

use super::cache::Cache;
use super::key_file::KeyFile;
use super::public_key::{Algorithm, PublicKey};
use super::rules::Claims;
use super::token::Token;
use super::{Issuer, Refusal, Refused};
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
    /// The place of its issuer in [`Verifier::issuers`].
    issuer: usize,
    key: Arc<PublicKey>,
}

/// The result for a JWT.
pub(crate) type Verdict = Result<Arc<Genuine>, Refused>;

/// Verifies JWTs with the keys and rules of each issuer.
#[derive(Debug)]
pub struct Verifier {
    issuers: Vec<Issuer>,
    /// Counts the changes of the keys. It rises after they are published.
    changes: AtomicU64,
    genuine: Cache<Arc<Genuine>>,
    /// Each with the count of changes that it holds for: a new key may fit.
    refused: Cache<(u64, Refused)>,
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
    /// The first of the `issuers` that accepts a JWT names its holder.
    #[must_use]
    pub fn new(issuers: Vec<Issuer>) -> Self {
        Self {
            issuers,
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
        }
    }

    /// Whether the file has keys that [`Issuer::open`] would take, if `rsa` is the algorithm of RSA keys.
    #[must_use]
    pub fn can_read(path: &Path, rsa: Algorithm) -> bool {
        KeyFile::read(path, rsa).is_ok()
    }

    /// Names the files, their keys and those that were left out.
    #[must_use]
    pub fn describe(&self) -> String {
        self.issuers.iter().map(Issuer::describe).collect::<Vec<_>>().join("; ")
    }

    /// Reads all files again, and logs what has changed. Only one thread may call this.
    ///
    /// # Errors
    /// About the first file that cannot be used. The old keys of such a file stay.
    pub fn reload(&self) -> Result<(), String> {
        let mut result = Ok(());
        for issuer in &self.issuers {
            let reloaded = issuer.reload();
            if reloaded == Ok(true) {
                self.changes.fetch_add(1, Ordering::SeqCst);
                log::info!("audit: {}.keys reloaded: {}", issuer.rules.section, issuer.describe());
            }
            result = result.and(reloaded.map(drop));
        }
        result
    }

    /// Adds the metrics of JWTs to a scrape.
    pub fn register_metrics(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("quorate_jwt");
        let keys =
            ConstGauge::new(self.issuers.iter().map(Issuer::key_count).sum::<usize>() as f64);
        registry.register("keys", "Public keys in use", keys);
        let is_broken = ConstGauge::new(i64::from(self.issuers.iter().any(Issuer::is_broken)));
        registry.register("keys_broken", "1 while a file of keys cannot be used", is_broken);
        registry.register("checks", "JWTs that were verified", self.checks.clone());
        registry.register("refusals", "Refused JWTs, by cause", self.refusals.clone());
    }

    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::SeqCst)
    }

    /// The issuer of this JWT, if its file still has the key that has signed it.
    pub(crate) fn issuer_of(&self, genuine: &Genuine) -> Option<&Issuer> {
        self.issuers.get(genuine.issuer).filter(|issuer| issuer.has_key(&genuine.key))
    }

    pub(crate) fn cached(&self, token: &Token) -> Option<Verdict> {
        // A key that has left its file may have moved to that of another issuer.
        let genuine = self.genuine.get(&token.hash).filter(|it| self.issuer_of(it).is_some());
        if let Some(genuine) = genuine {
            return Some(Ok(genuine));
        }
        let (changes, refused) = self.refused.get(&token.hash)?;
        (changes == self.changes()).then_some(Err(refused))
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
        let verdict = self.ask_issuers(token);
        match &verdict {
            Ok(genuine) => self.genuine.insert(token.hash, Arc::clone(genuine)),
            Err(refused) => self.refused.insert(token.hash, (changes, refused.clone())),
        }
        verdict
    }

    /// Neither `iss` nor the key alone tells the issuer: two Kubernetes clusters can have the same
    /// `iss`, and the tenants of Entra ID have the same keys.
    fn ask_issuers(&self, token: &Token) -> Verdict {
        let mut nearest = Refused::unsigned(Refusal::NoKeys, "jwt");
        for (place, issuer) in self.issuers.iter().enumerate() {
            match issuer.verify(token) {
                Ok((key, claims)) => return Ok(Arc::new(Genuine { claims, issuer: place, key })),
                Err(refused) => nearest = nearest.max(refused),
            }
        }
        if nearest.is_signed {
            return Err(nearest);
        }
        Err(match self.genuine.get(&token.hash) {
            Some(earlier) => {
                let Claims { section, subject, .. } = &earlier.claims;
                Refused::signed(Refusal::UnknownKey, section, Some(subject))
            }
            None if self.issuers.len() > 1 => Refused::unsigned(nearest.cause, "jwt.*"),
            None => nearest,
        })
    }

    pub(crate) fn record_login(&self, claims: &Claims, from: Option<IpAddr>) {
        let Claims { name, subject, section, .. } = claims;
        let from = or_unknown(from);
        let line =
            format!("audit: {name:?} from {from}: login with a JWT of {subject:?}, by [{section}]");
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
