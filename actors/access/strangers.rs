//! Rate-limits addresses that send wrong tokens, since each attempt costs a linearizable read.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use quorate_core::types::Moment;
use quorate_core::wire::client::{ErrorCode, Failure};

use crate::runtime::logging::Repeated;
use crate::sockets::tls::complain;

/// How many wrong tokens an address may send in a second.
const MOST: u32 = 20;
const SPAN: Duration = Duration::from_secs(1);
/// Above this many addresses, expired counts are removed.
const KNOWN: usize = 1_000;

/// The addresses that recently sent wrong tokens.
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
    /// Counts a wrong token.
    pub fn failed(&self, from: Option<IpAddr>, now: Moment) {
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

    /// Checks that this address may try another unknown token.
    ///
    /// # Errors
    /// If it has sent too many wrong tokens in the last second.
    pub fn admit(&self, from: Option<IpAddr>, now: Moment) -> Result<(), Failure> {
        let all = self.lately.lock().unwrap_or_else(PoisonError::into_inner);
        let is_over = |lately: &Lately| lately.count >= MOST && now.since(lately.since) < SPAN;
        if !all.get(&from).is_some_and(is_over) {
            return Ok(());
        }
        let text = format!("{MOST} wrong tokens came from your address in a second: wait a second");
        Err(Failure::new(ErrorCode::Overloaded, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_address_that_sends_wrong_tokens_is_throttled() {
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
