//! The secrets of the peer handshake, which can change while the node runs.

use std::sync::Arc;

use quorate_sync::Published;

type Secret = Option<Vec<u8>>;

/// A node's two secrets. It proves its own secret when it accepts a connection. When it dials, it
/// also accepts the other secret. Clones share both.
#[derive(Clone, Default)]
pub struct Secrets(Arc<Published<[Secret; 2]>>);

impl Secrets {
    /// Without `own`, the node proves nothing and asks for no proof.
    #[must_use]
    pub fn new(own: Secret, other: Secret) -> Self {
        Self(Arc::new(Published::new([own, other])))
    }

    /// Sets the secrets for new connections, and returns whether they have changed.
    pub fn replace(&self, own: Secret, other: Secret) -> bool {
        let new = [own, other];
        self.0.update(|old| std::mem::replace(old, new.clone())) != new
    }

    /// The secret for connections that this node accepts.
    #[must_use]
    pub fn own(&self) -> Secret {
        self.0.get()[0].clone()
    }

    /// The secrets that a dialled node may prove.
    pub(crate) fn accepted(&self) -> Vec<Secret> {
        let [own, other] = self.0.copy();
        std::iter::once(own).chain(other.map(Some)).collect()
    }
}
