//! This node's own rules for logins: when they expire, and whether it serves without them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_protocol::wire::client::OpResult;
use quorate_state::kv::WriteOp;
use quorate_state::kv::users::UserOp;
use quorate_sync::Mutex;

use super::login_token::Stamp;
use crate::gateway::Gateway;
use crate::gateway::forward::Call;
use crate::shared::settings::Web;

/// The most logins whose last use is remembered. At this number, the expired and the oldest go.
const REMEMBERED: usize = 100_000;

/// Why a node serves nobody while [logins are awaited](Logins::are_awaited).
pub const AWAITED: &str = "logins are required, and are not enabled yet";

/// The rules, and the logins that are in use.
#[derive(Debug, Default)]
pub struct Logins {
    ttl_ms: u64,
    idle_ms: u64,
    used_ms: Mutex<BTreeMap<Stamp, u64>>,
    are_awaited: AtomicBool,
}

impl Logins {
    pub(crate) fn new(web: &Web) -> Self {
        Self {
            ttl_ms: web.login_ttl_ms,
            idle_ms: web.login_idle_ms,
            used_ms: Mutex::default(),
            are_awaited: AtomicBool::new(web.root_password.is_some()),
        }
    }

    /// Whether the node refuses anonymous clients, although the cluster may still allow them.
    pub fn are_awaited(&self) -> bool {
        self.are_awaited.load(Ordering::Acquire)
    }

    /// Call it once the applied state refuses anonymous clients.
    pub fn stop_waiting(&self) {
        self.are_awaited.store(false, Ordering::Release);
    }

    pub(super) fn expire(&self) -> bool {
        self.ttl_ms != 0 || self.idle_ms != 0
    }

    /// Whether a genuine login token may begin a call now. This counts as a use.
    pub(super) fn admit(&self, stamp: Option<Stamp>, now_ms: u64) -> bool {
        let Some(stamp) = stamp else { return !self.expire() };
        // A clock that was far ahead must not make a token that lasts for years.
        let is_within = |since: u64, limit: u64| limit == 0 || now_ms.abs_diff(since) < limit;
        if !is_within(stamp.issued_ms, self.ttl_ms) {
            return false;
        }
        if self.idle_ms == 0 {
            return true;
        }
        let mut used_ms = self.used_ms.lock();
        if !is_within(used_ms.get(&stamp).copied().unwrap_or(stamp.issued_ms), self.idle_ms) {
            return false;
        }
        if used_ms.len() >= REMEMBERED {
            used_ms.retain(|_, used| is_within(*used, self.idle_ms));
            while used_ms.len() > REMEMBERED / 2 {
                used_ms.pop_first();
            }
        }
        used_ms.insert(stamp, now_ms);
        true
    }
}

/// Makes one of the changes that enable the awaited logins, in the name of any admin.
///
/// # Errors
/// If the cluster refuses the change, or cannot commit it.
pub async fn prepare(gateway: &Gateway, op: UserOp) -> OpResult {
    let admin = gateway.view.access.get().and_then(|(access, _)| access.admin_except(None));
    let op = WriteOp::Users(Box::new(op));
    gateway.forward(Call::Write { token: admin.unwrap_or(0), op }).await.result
}

#[cfg(test)]
mod tests {
    use super::*;

    const STAMP: Option<Stamp> = Some(Stamp { issued_ms: 1_000, user: 7 });

    #[test]
    fn a_login_expires_on_time_however_much_it_is_used() {
        let logins = Logins { ttl_ms: 100, ..Logins::default() };
        let admitted = [900, 901, 1_099, 1_100].map(|now| logins.admit(STAMP, now));
        assert_eq!(admitted, [false, true, true, false]);
        assert!(!logins.admit(None, 1_000), "a token from before the setting");
        assert!(Logins::default().admit(None, 1_000) && Logins::default().admit(STAMP, 9_000));
    }

    #[test]
    fn each_use_restarts_the_idle_time_until_the_login_has_expired() {
        let logins = Logins { idle_ms: 100, ..Logins::default() };
        let admitted = [1_099, 1_198, 1_298, 1_299].map(|now| logins.admit(STAMP, now));
        assert_eq!(admitted, [true, true, false, false]);
    }
}
