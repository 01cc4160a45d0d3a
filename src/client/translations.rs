//! Calls that are sent as a transaction, but have a result of their own. [`Client::resolve`] must give
//! that result too: the outer transaction of a payment succeeds even if nothing was paid.

use std::collections::BTreeMap;

use quorate_protocol::wire::client::Success;
use quorate_sync::Mutex;

use crate::{Client, Error};

/// The session keeps as many writes for `resolve`.
const MOST: usize = 1_024;

/// Turns a transaction's result into the call's own.
pub(crate) type Translate = fn(Success) -> Success;

/// The translations of writes whose outcome was unknown, by request id. Ids rise across sessions.
#[derive(Debug, Default)]
pub(crate) struct Translations(Mutex<BTreeMap<u64, Translate>>);

impl Translations {
    pub(crate) fn of(&self, id: u64) -> Translate {
        self.0.lock().get(&id).copied().unwrap_or(std::convert::identity)
    }
}

impl Client {
    /// Returns `outcome` unchanged. If it is unknown, `resolve` will apply `translate`.
    pub(crate) fn resolved_by(
        &self,
        translate: Translate,
        outcome: Result<Success, Error>,
    ) -> Result<Success, Error> {
        if let Err(Error::Unknown { session: 1.., id, .. }) = &outcome {
            let mut all = self.shared.translations.0.lock();
            all.insert(*id, translate);
            if all.len() > MOST {
                all.pop_first();
            }
        }
        outcome
    }
}
