//! Bounds for those who show wrong tokens: each costs a node a look at the newest state.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use quorate_core::types::Moment;
use quorate_core::wire::client::{ErrorCode, Failure};

use crate::shared::repeated::Repeated;
use crate::shared::tls::complain;

/// How many wrong tokens an address may show in a second.
const MOST: u32 = 20;
const SPAN: Duration = Duration::from_secs(1);
/// Beyond so many addresses those of earlier seconds are forgotten.
const KNOWN: usize = 1_000;

/// Who has shown wrong tokens lately.
#[derive(Clone, Debug, Default)]
pub struct Strangers {
    lately: Arc<Mutex<BTreeMap<Option<IpAddr>, Lately>>>,
    said: Arc<Mutex<Repeated>>,
}

#[derive(Clone, Copy, Debug)]
struct Lately {
    since: Moment,
    count: u32,
}

impl Strangers {
    /// A wrong token was shown.
    pub(crate) fn failed(&self, from: Option<IpAddr>, now: Moment) {
        let mut all = self.lately.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= KNOWN {
            all.retain(|_, lately| now.since(lately.since) < SPAN);
        }
        let lately = all.entry(from).or_insert(Lately { since: now, count: 0 });
        if now.since(lately.since) >= SPAN {
            *lately = Lately { since: now, count: 0 };
        }
        lately.count += 1;
        if lately.count == 1 {
            let from = from.map_or("?".to_owned(), |from| from.to_string());
            complain(&self.said, &format!("client: a wrong token, or none, came from {from}"));
        }
    }

    /// Whether tokens from there are looked at for now.
    ///
    /// # Errors
    /// When there were too many wrong ones.
    pub(crate) fn admit(&self, from: Option<IpAddr>, now: Moment) -> Result<(), Failure> {
        let all = self.lately.lock().unwrap_or_else(PoisonError::into_inner);
        let is_over = |lately: &Lately| lately.count >= MOST && now.since(lately.since) < SPAN;
        if !all.get(&from).is_some_and(is_over) {
            return Ok(());
        }
        let text = format!("{MOST} wrong tokens came from your address in a second: wait for one");
        Err(Failure::new(ErrorCode::Overloaded, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_waits_behind_too_many_wrong_tokens_and_others_do_not() {
        let strangers = Strangers::default();
        let at = |ms: u64| Moment(ms * 1_000);
        let [one, other] = [1, 2].map(|last| Some(IpAddr::from([10, 0, 0, last])));
        for _ in 0..MOST {
            assert!(strangers.admit(one, at(5)).is_ok());
            strangers.failed(one, at(5));
        }
        assert!(strangers.admit(one, at(1_000)).is_err());
        assert!(strangers.admit(other, at(1_000)).is_ok());
        assert!(strangers.admit(one, at(1_005)).is_ok());
    }
}
