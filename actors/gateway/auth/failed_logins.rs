//! Slows down addresses that send wrong tokens, since each attempt costs a linearizable read.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_sync::Mutex;

use crate::runtime::logging::Repeated;
use crate::runtime::sockets::tls::complain;

/// How many wrong tokens an address may send in a second without waiting.
const MOST: u32 = 20;
const SPAN: Duration = Duration::from_secs(1);
/// Above this many addresses, expired counts are removed.
const KNOWN: usize = 1_000;

/// The addresses that recently sent wrong tokens.
#[derive(Clone, Debug, Default)]
pub struct FailedLogins {
    lately: Arc<Mutex<BTreeMap<Option<IpAddr>, RecentFailures>>>,
    said: Arc<Repeated>,
}

#[derive(Clone, Copy, Debug)]
struct RecentFailures {
    since: Moment,
    count: u32,
}

impl FailedLogins {
    /// Counts a wrong token.
    pub fn failed(&self, from: Option<IpAddr>, now: Moment) {
        let mut all = self.lately.lock();
        if all.len() >= KNOWN {
            all.retain(|_, lately| now.since(lately.since) < SPAN);
        }
        let lately = all.entry(from).or_insert(RecentFailures { since: now, count: 0 });
        if now.since(lately.since) >= SPAN {
            *lately = RecentFailures { since: now, count: 0 };
        }
        lately.count += 1;
        let is_first = lately.count == 1;
        drop(all);
        if is_first {
            let from = from.map_or("?".to_owned(), |from| from.to_string());
            complain(
                &self.said,
                &format!("client: a request from {from} had a wrong token, or none"),
            );
        }
    }

    /// Waits until this address may try another unknown token. The attempt is delayed, not refused:
    /// a client behind a shared proxy must still learn that its token is outdated, so that it logs
    /// in again.
    pub async fn slow_down(&self, from: Option<IpAddr>, now: Moment) {
        if let Some(pause) = self.pause(from, now) {
            tokio::time::sleep(pause).await;
        }
    }

    /// How long the address must wait: until the end of the second in which it sent too many wrong
    /// tokens.
    fn pause(&self, from: Option<IpAddr>, now: Moment) -> Option<Duration> {
        let all = self.lately.lock();
        let lately = all.get(&from).filter(|lately| lately.count >= MOST)?;
        SPAN.checked_sub(now.since(lately.since)).filter(|rest| !rest.is_zero())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_with_many_wrong_tokens_waits_for_the_next_second_and_no_other_does() {
        let failed_logins = FailedLogins::default();
        let [one, other] = [1, 2].map(|last| Some(IpAddr::from([10, 0, 0, last])));
        let at = |millis: u64| Moment(millis * 1_000);
        for _ in 0..MOST {
            assert_eq!(failed_logins.pause(one, at(5)), None);
            failed_logins.failed(one, at(5));
        }
        assert_eq!(failed_logins.pause(one, at(1_000)), Some(Duration::from_millis(5)));
        assert_eq!(failed_logins.pause(other, at(1_000)), None);
        assert_eq!(failed_logins.pause(one, at(1_005)), None);
    }
}
