//! Remembers the client addresses that members had until recently. A page that was loaded from
//! such an address may still use this node.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::types::{Membership, Moment};
use quorate_sync::Published;

/// How long an address is remembered. It cannot be trusted forever, because another server may get
/// it.
const GRACE: Duration = Duration::from_secs(600);

/// When each address was last a member's.
#[derive(Debug, Default)]
pub struct FormerAddresses(Published<BTreeMap<String, Moment>>);

impl FormerAddresses {
    /// Records the addresses of a membership that is being replaced.
    pub(super) fn remember(&self, old: &Membership, now: Moment) {
        self.0.update(|all| {
            all.retain(|_, last| now < *last + GRACE);
            all.extend(old.members.iter().map(|member| (member.client.clone(), now)));
        });
    }

    /// The addresses that members had within the grace period.
    pub fn recent(&self, now: Moment) -> Vec<String> {
        let all = self.0.get();
        all.iter().filter(|(_, last)| now < **last + GRACE).map(|(it, _)| it.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::types::{Member, NodeId};

    use super::*;

    #[test]
    fn an_address_is_forgotten_after_the_grace_period() {
        let former = FormerAddresses::default();
        former.remember(&Membership::of(vec![Member::voter(NodeId(1), "a:1", "a:2")]), Moment(0));
        assert_eq!(former.recent(Moment(0) + GRACE / 2), ["a:2"]);
        assert!(former.recent(Moment(0) + GRACE).is_empty());
    }
}
