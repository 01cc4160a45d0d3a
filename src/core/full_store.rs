//! Decides which writes a full store still takes, and says how to make room.
//!
//! A store is full when it has reached its quota, or when a member has nearly used up its memory. It
//! always takes a write that cannot add anything. Beyond that it has a small [`Reserve`].

use quorate_protocol::types::NodeId;
use quorate_state::fair_shares::{Shareholder, Shares, may_take};
use quorate_state::kv::{Account, Claim, LEASE_BYTES, in_words, reserve_bytes};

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

    /// How many bytes of [the overwrites](Claim::all_overwrites) can have come from the reserve.
    #[must_use]
    pub fn reserve_used_by(&self, overwrites: u64) -> u64 {
        self.account
            .total()
            .checked_sub(self.quota_bytes)
            .map_or(overwrites, |it| it.min(overwrites))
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
             To get below the quota, {}; or raise the quota",
            in_words(self.account.total()),
            in_words(self.quota_bytes),
            way_out(self.account.parts())
        )
    }
}

/// Names the largest of [a store's parts](Account::parts), and the command that frees it.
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
/// A leader that has seen the store fill up counts from the size at which it found it full. So neither
/// the writes that were in flight at that moment nor a lowered quota use the reserve up. A later
/// leader takes from its state how much is used. Sessions do not count here, because their replies
/// come and go, and have their own limit.
#[derive(Clone, Debug, Default)]
pub struct Reserve {
    /// Whether this leader has seen the store with room.
    had_room: bool,
    /// The lowest size since the store has been full.
    from: Option<u64>,
    /// How much earlier rounds have used.
    used: u64,
    /// What the writes of the current round may still add.
    left: u64,
    /// What each token's writes of the current round may add.
    taken: Shares,
}

impl Reserve {
    /// The reserve of a store with room. A state that is not current yet proves nothing.
    #[must_use]
    pub fn unused(is_current: bool) -> Self {
        Self { had_room: is_current, ..Self::default() }
    }

    /// Begins a round. The writes that earlier rounds have admitted must be part of `full`, and of
    /// [`all_overwrites`](Claim::all_overwrites).
    pub fn begin_round(&mut self, full: &Full, all_overwrites: u64) {
        let size = Account { sessions: 0, replies: 0, ..full.account }.total();
        let reserve = reserve_bytes(full.quota_bytes);
        let inherited = if self.had_room { 0 } else { full.reserve_used_by(all_overwrites) };
        let from = self.from.unwrap_or(size.saturating_sub(inherited.min(reserve)));
        self.used = size - *self.from.insert(from.min(size));
        self.left = (reserve + ACCESS_BYTES).saturating_sub(self.used);
        self.taken = Shares::default();
    }

    /// Whether the reserve has room for a write. If so, the write's growth is subtracted from it.
    pub fn admits(&mut self, claim: Claim) -> bool {
        let growth = claim.growth;
        let holder = Shareholder::from(claim.token);
        let Some(left) = self.left.checked_sub(growth.most_bytes) else { return false };
        let held = claim.overwrites.min(self.used) + self.taken.of(holder);
        // What is free when the write takes its last byte.
        let free = (left + 1).saturating_sub(ACCESS_BYTES);
        let is_exempt = growth.changes_access || growth.most_bytes == 0;
        let fits = growth.is_small && (is_exempt || may_take(holder, held, free));
        if fits {
            self.left = left;
            self.taken.add(holder, growth.most_bytes);
        }
        fits
    }
}

/// The room for leases during one round, in a store that is not full.
#[derive(Clone, Debug)]
pub struct LeaseRoom {
    free: u64,
    taken: Shares,
}

impl LeaseRoom {
    /// The reason in the refusal of a lease.
    pub const REFUSAL: &str = "your token's leases take its whole share of the store's free space \
        (storage.quota_bytes): nothing was done. Revoke the leases that it no longer needs";

    /// Returns `None` while no token can be near its share. The checks begin well before that, so
    /// that the grants in flight cannot fill the store.
    #[must_use]
    pub fn if_scarce(account: Account, quota_bytes: u64) -> Option<Self> {
        let free = free_leases(account, quota_bytes);
        let is_scarce = account.access > 0 && account.leases / LEASE_BYTES >= free;
        is_scarce.then(|| Self { free, taken: Shares::default() })
    }

    /// Whether a token may have another lease. If so, the lease is counted.
    pub fn admits(&mut self, Claim { token, leases, .. }: Claim) -> bool {
        let holder = Shareholder::from(token);
        let fits = may_take(holder, leases + self.taken.of(holder), self.free - self.taken.total());
        self.taken.add(holder, fits.into());
        fits
    }
}

/// How many more leases would fill a store.
#[must_use]
pub fn free_leases(account: Account, quota_bytes: u64) -> u64 {
    quota_bytes.saturating_sub(account.total()).div_ceil(LEASE_BYTES)
}

#[cfg(test)]
mod tests {
    use quorate_protocol::types::TokenId;

    use super::*;
    use quorate_state::kv::Growth;

    fn full(keys: u64) -> Full {
        Full::of(Account { keys, ..Account::default() }, 1_600, None).unwrap()
    }

    fn claim(most_bytes: u64, is_small: bool, changes_access: bool) -> Claim {
        Claim { growth: Growth { most_bytes, is_small, changes_access }, ..Claim::default() }
    }

    fn small(most_bytes: u64) -> Claim {
        claim(most_bytes, true, false)
    }

    /// How many single bytes a token gets in the current round.
    fn take_all(reserve: &mut Reserve, token: u64, overwrites: u64) -> usize {
        let token = TokenId::new(token);
        (0..200).filter(|_| reserve.admits(Claim { token, overwrites, ..small(1) })).count()
    }

    #[test]
    fn a_token_gets_only_its_share_of_the_reserve_also_from_a_new_leader() {
        let mut first = Reserve::unused(true);
        first.begin_round(&full(9_000), 500);
        assert_eq!(take_all(&mut first, 1, 500), 88);
        for mut reserve in [first, Reserve::default(), Reserve::unused(false)] {
            reserve.begin_round(&full(9_088), 88);
            assert_eq!([take_all(&mut reserve, 1, 88), take_all(&mut reserve, 2, 0)], [0, 11]);
        }
    }

    #[test]
    fn a_new_leader_counts_no_overwrites_below_the_quota_and_leaves_room_for_tokens() {
        let mut reserve = Reserve::default();
        reserve.begin_round(&full(1_610), 500);
        assert_eq!(take_all(&mut reserve, 0, 500), 90);
        let mut reserve = Reserve::default();
        reserve.begin_round(&full(900_000), 800_000);
        assert!(!reserve.admits(small(1)) && reserve.admits(claim(ACCESS_BYTES, true, true)));
    }

    #[test]
    fn leases_get_a_share_of_the_free_space() {
        let room = |leases: u64| {
            let account = Account { leases: leases * LEASE_BYTES, access: 1, ..Account::default() };
            LeaseRoom::if_scarce(account, 80 * LEASE_BYTES)
        };
        assert!(room(39).is_none());
        let mut room = room(40).unwrap();
        let granted = [(1, 40), (2, 0)].map(|(token, leases)| {
            let token = TokenId::new(token);
            (0..80).filter(|_| room.admits(Claim { token, leases, ..Claim::default() })).count()
        });
        assert_eq!(granted, [30, 9]);
    }

    #[test]
    fn the_reserve_counts_from_the_lowest_size_of_a_full_store_and_ends() {
        let mut reserve = Reserve::default();
        reserve.begin_round(&full(9_000), 0);
        assert!(!reserve.admits(claim(1, false, false)));
        assert_eq!(
            [60, 60, 40, 1, 0].map(|it| reserve.admits(small(it))),
            [true, false, true, false, true]
        );
        reserve.begin_round(&full(9_100), 0);
        assert_eq!([1, 0].map(|it| reserve.admits(small(it))), [false, true]);
        assert!(reserve.admits(claim(2_000, true, true)));
        reserve.begin_round(&full(5_000), 0);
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
        reserve.begin_round(&full(9_000), 0);
        let account = Account { sessions: 50, replies: 50, ..full(9_000).account };
        reserve.begin_round(&Full { account, ..full(9_000) }, 0);
        assert!(reserve.admits(small(100)));
    }
}
