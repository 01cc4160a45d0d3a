//! Decides which writes a full store still takes, and says how to make room.
//!
//! A store is full when it has reached its quota, or when a member has nearly used up its memory. It
//! always takes a write that cannot add anything. Beyond that it has a small [`Reserve`].

use quorate_protocol::types::NodeId;
use quorate_state::kv::{Account, Growth, in_words, reserve_bytes};

/// Extra bytes beyond the reserve for changes to tokens and users, so that no client can lock an
/// operator out.
const ACCESS_BYTES: u64 = 64 << 10;

/// Why a store is full, and how large it is.
#[derive(Clone, Copy, Debug)]
pub struct Full {
    /// The store's size.
    pub account: Account,
    /// The cluster's quota.
    pub quota_bytes: u64,
    /// The member that lacks memory, if the quota is not reached.
    pub lacking: Option<NodeId>,
}

impl Full {
    /// Whether a store is full, given a member that lacks memory.
    #[must_use]
    pub fn of(account: Account, quota_bytes: u64, lacking: Option<NodeId>) -> Option<Self> {
        let is_reached = account.total() >= quota_bytes;
        let lacking = lacking.filter(|_| !is_reached);
        (is_reached || lacking.is_some()).then_some(Self { account, quota_bytes, lacking })
    }

    /// The reason in the refusal of a write.
    #[must_use]
    pub fn reason(&self) -> String {
        if let Some(node) = self.lacking {
            return format!(
                "node {node} has nearly used up its memory: nothing was done. Delete data, or give \
                 that node more memory"
            );
        }
        format!(
            "the store has {} of data and its quota is {} (storage.quota_bytes): nothing was done. \
             To make room, {}; or raise the quota",
            in_words(self.account.total()),
            in_words(self.quota_bytes),
            way_out(self.account.parts())
        )
    }
}

/// Names the largest of [a store's parts](Account::parts), and the command that frees it. For an
/// older node, which reports no parts, the advice is to delete keys.
#[must_use]
pub fn way_out<'a>(parts: impl IntoIterator<Item = (&'a str, u64)>) -> String {
    let Some((part, bytes)) = parts.into_iter().max_by_key(|(_, bytes)| *bytes) else {
        return "delete keys".to_owned();
    };
    let (action, command) = match part {
        "leases" => ("revoke leases", "quorate lease revoke --owner NAME"),
        "sessions" | "replies" => ("end sessions", "stop the program, or DELETE /v1/session/ID"),
        "access" => ("remove tokens or users", "quorate token revoke NAME"),
        _ => ("delete keys", "quorate del --prefix PREFIX"),
    };
    format!("{action}, which take {} (quorate du lists them; then {command})", in_words(bytes))
}

/// What a leader lets small writes add to a full store.
///
/// It counts from the size at which the leader found the store full. So neither the writes that were
/// in flight at that moment nor a lowered quota use it up. Sessions do not count here, because their
/// replies come and go, and have their own limit.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reserve {
    /// The lowest size since the store has been full.
    from: Option<u64>,
    /// What the writes of the current round may still add.
    left: u64,
}

impl Reserve {
    /// Begins a round. The writes that earlier rounds have admitted must be part of `full`.
    pub fn begin_round(&mut self, full: &Full) {
        let size = Account { sessions: 0, replies: 0, ..full.account }.total();
        let from = *self.from.insert(self.from.map_or(size, |from| from.min(size)));
        self.left = (reserve_bytes(full.quota_bytes) + ACCESS_BYTES).saturating_sub(size - from);
    }

    /// Whether the reserve has room for a write. If so, the write's growth is subtracted from it.
    pub fn admits(&mut self, growth: Growth) -> bool {
        let kept = if growth.changes_access || growth.most_bytes == 0 { 0 } else { ACCESS_BYTES };
        let left = self.left.checked_sub(growth.most_bytes);
        let left = left.filter(|left| growth.is_small && *left >= kept);
        self.left = left.unwrap_or(self.left);
        left.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn full(keys: u64) -> Full {
        Full::of(Account { keys, ..Account::default() }, 1_600, None).unwrap()
    }

    fn small(most_bytes: u64) -> Growth {
        Growth { most_bytes, is_small: true, changes_access: false }
    }

    #[test]
    fn the_reserve_counts_from_the_lowest_size_of_a_full_store_and_ends() {
        let mut reserve = Reserve::default();
        reserve.begin_round(&full(9_000));
        assert!(!reserve.admits(Growth { is_small: false, ..small(1) }));
        assert_eq!(
            [60, 60, 40, 1, 0].map(|it| reserve.admits(small(it))),
            [true, false, true, false, true]
        );
        reserve.begin_round(&full(9_100));
        assert_eq!([1, 0].map(|it| reserve.admits(small(it))), [false, true]);
        assert!(reserve.admits(Growth { changes_access: true, ..small(2_000) }));
        reserve.begin_round(&full(5_000));
        assert_eq!([101, 100].map(|it| reserve.admits(small(it))), [false, true]);
    }

    #[test]
    fn a_refusal_names_the_largest_part_and_its_command() {
        let account = Account { keys: 700, leases: 900, ..Account::default() };
        let reason = Full::of(account, 1_600, Some(NodeId(2))).unwrap().reason();
        assert!(reason.contains("revoke leases, which take 900 bytes"), "{reason}");
        assert!(reason.contains("quorate lease revoke --owner"), "{reason}");
        let reason = Full::of(account, 1_601, Some(NodeId(2))).unwrap().reason();
        assert!(reason.starts_with("node 2 has nearly used up its memory"), "{reason}");
        assert!(Full::of(account, 1_601, None).is_none());
    }

    #[test]
    fn sessions_have_their_own_way_out_and_use_up_no_reserve() {
        for (part, start) in [("sessions", "end"), ("replies", "end"), ("access", "remove")] {
            assert!(way_out([("keys", 1), (part, 2)]).starts_with(start), "{part}");
        }
        let mut reserve = Reserve::default();
        reserve.begin_round(&full(9_000));
        let account = Account { sessions: 50, replies: 50, ..full(9_000).account };
        reserve.begin_round(&Full { account, ..full(9_000) });
        assert!(reserve.admits(small(100)));
    }
}
