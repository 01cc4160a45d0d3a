//! The secrets of the peer handshake, which can change while the node runs.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

type Secret = Option<Vec<u8>>;

/// A node's two secrets. It proves its own secret when it accepts a connection. When it dials, it
/// also accepts the other secret. Clones share both.
#[derive(Clone, Default)]
pub struct Secrets(Arc<Mutex<[Secret; 2]>>);

impl Secrets {
    /// Without `own`, the node proves nothing and asks for no proof.
    #[must_use]
    pub fn new(own: Secret, other: Secret) -> Self {
        Self(Arc::new(Mutex::new([own, other])))
    }

    /// Sets the secrets for new connections, and returns whether they have changed.
    pub fn replace(&self, own: Secret, other: Secret) -> bool {
        let new = [own, other];
        std::mem::replace(&mut *self.lock(), new.clone()) != new
    }

    /// The secret for connections that this node accepts.
    #[must_use]
    pub fn own(&self) -> Secret {
        self.lock()[0].clone()
    }

    /// The secrets that a dialled node may prove.
    pub(super) fn accepted(&self) -> Vec<Secret> {
        let [own, other] = self.lock().clone();
        std::iter::once(own).chain(other.map(Some)).collect()
    }

    fn lock(&self) -> MutexGuard<'_, [Secret; 2]> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
