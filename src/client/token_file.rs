//! A token that is read from a file, and may be replaced while the program runs. A new token takes
//! the place of the old one only once a node has accepted it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_net::tls::Security;
use quorate_net::{secrets, text};
use quorate_protocol::wire::client::{ErrorCode, Hello};
use quorate_sync::Mutex;

use crate::cluster_check::ClusterQuestion;
use crate::{Error, runtime};

/// The log target of the warnings about a token file.
pub const TOKEN_LOG: &str = module_path!();

/// The most bytes to read, far more than any token needs.
const LONGEST_BYTES: u64 = 64 << 10;

/// How long a node may take to accept a new token.
const CHECK_TIME: Duration = Duration::from_secs(5);

/// When a token is tried again. The cluster may learn of it only after the file was written.
const RETRY: Duration = Duration::from_secs(2);

/// A token file. Its clones share what is known about its tokens.
#[derive(Clone)]
pub struct TokenFile {
    path: PathBuf,
    known: Arc<Mutex<Known>>,
}

#[derive(Default)]
struct Known {
    /// The first token, or the newest one that a node has accepted.
    working: String,
    /// The newest token that was tried in vain, and when.
    failed: Option<(String, Instant)>,
    /// The last warning, so that a lasting problem is logged once.
    warning: String,
}

/// Leaves out the tokens.
impl std::fmt::Debug for TokenFile {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&secrets::redact(&self.path.display().to_string()))
    }
}

impl TokenFile {
    /// A file from which the caller has read `token`.
    #[must_use]
    pub fn with(path: PathBuf, token: String) -> Self {
        Self { path, known: Arc::new(Mutex::new(Known { working: token, ..Known::default() })) }
    }

    /// Names the file without reading it.
    pub(crate) fn at(path: PathBuf) -> Self {
        Self::with(path, String::new())
    }

    /// Reads the first token, unless there is one.
    pub(crate) fn open(self) -> Result<Self, Error> {
        if !self.working().is_empty() {
            return Ok(self);
        }
        let token = read(&self.path).map_err(|why| Error::refused(ErrorCode::BadRequest, &why))?;
        Ok(Self::with(self.path, token))
    }

    /// The token for a request to `address`. If the file has a new one, this blocks until that node
    /// has accepted or refused it.
    #[must_use]
    pub fn token_for(&self, address: &str, security: &Security) -> String {
        if let Some(check) = self.check(address, security) {
            // The caller may be inside a runtime, where it cannot block on a future.
            drop(std::thread::spawn(|| runtime::block_on(check)).join());
        }
        self.working()
    }

    pub(crate) fn working(&self) -> String {
        self.known.lock().working.clone()
    }

    pub(crate) fn accept(&self, token: String) {
        *self.known.lock() = Known { working: token, ..Known::default() };
    }

    /// The token that is in the file now.
    pub(crate) fn read(&self) -> Option<String> {
        read(&self.path).map_err(|why| self.warn(&why)).ok()
    }

    /// If the file has a new token, returns a future that tries it at `address`.
    pub(crate) fn check(
        &self,
        address: &str,
        security: &Security,
    ) -> Option<impl Future<Output = ()> + Send + use<>> {
        let token = self.read().filter(|token| *token != self.working())?;
        let failed = self.known.lock().failed.clone();
        if failed.is_some_and(|(failed, when)| failed == token && when.elapsed() < RETRY) {
            return None;
        }
        Some(self.clone().try_token(token, address.to_owned(), security.clone()))
    }

    async fn try_token(self, token: String, address: String, security: Security) {
        let hello = Hello { token: Some(token.clone()), ..Hello::default() };
        let answer =
            runtime::timeout(CHECK_TIME, ClusterQuestion::like(hello, security).ask(address)).await;
        match answer.ok().and_then(|(_, reply)| reply).map(|reply| reply.refusal) {
            Some(None) => return self.accept(token),
            Some(Some(ErrorCode::Unauthenticated)) => {
                self.warn(&format!("the cluster refuses the new one in {self:?}"));
            }
            Some(Some(_)) | None => {}
        }
        self.known.lock().failed = Some((token, Instant::now()));
    }

    fn warn(&self, why: &str) {
        if std::mem::replace(&mut self.known.lock().warning, why.to_owned()) != why {
            log::warn!(target: TOKEN_LOG, "keeping the current token: {why}");
        }
    }
}

fn read(path: &Path) -> Result<String, String> {
    let name = secrets::redact(&path.display().to_string());
    let unusable = |why: &str| format!("cannot use the token file {name}: {why}");
    // A pipe could not be read a second time, and would block the client.
    if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(unusable("it is not a regular file"));
    }
    let text =
        text::read_file(path, LONGEST_BYTES).map_err(|error| unusable(&error.to_string()))?;
    secrets::token_of_file(&text).map(str::to_owned).map_err(unusable)
}
