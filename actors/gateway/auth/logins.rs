//! This node's own rules for logins: when they expire.

use std::collections::BTreeMap;

use quorate_sync::Mutex;

use crate::settings::Web;

/// The most logins whose last use is remembered. At this number, the expired and the oldest go.
const REMEMBERED: usize = 100_000;

/// When a login took place, and the number of its user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stamp {
    pub(super) issued_ms: u64,
    pub(super) user: u64,
}

/// The rules, and the logins that are in use.
#[derive(Debug, Default)]
pub struct Logins {
    ttl_ms: u64,
    idle_ms: u64,
    used_ms: Mutex<BTreeMap<Stamp, u64>>,
}

impl Logins {
    pub(crate) fn new(web: &Web) -> Self {
        Self { ttl_ms: web.login_ttl_ms, idle_ms: web.login_idle_ms, used_ms: Mutex::default() }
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
