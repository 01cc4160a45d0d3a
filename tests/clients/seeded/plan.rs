//! Draws what a seed does: its settings, its faults, and the numbers of the calls during each fault.

use std::time::Duration;

use quorate_sim::random::Chance;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    None,
    /// A burst of calls that takes about as long as a lease lasts.
    Backlog,
    /// The leader hangs until the phase is over.
    FreezeLeader,
    KillLeader,
    StopLeader,
    /// All nodes hang for a while, and the clients ask for their leases meanwhile.
    Outage,
    PauseClients,
    NewToken,
    /// The token file gets a token that the cluster refuses, and then all connections break.
    RefusedToken,
}

/// Seeds `2n` and `2n + 1` divide these between them, so that a few seeds meet every fault.
const FAULTS: [Fault; 10] = [
    Fault::None,
    Fault::Backlog,
    Fault::FreezeLeader,
    Fault::FreezeLeader,
    Fault::KillLeader,
    Fault::StopLeader,
    Fault::Outage,
    Fault::PauseClients,
    Fault::NewToken,
    Fault::RefusedToken,
];

/// More calls would load the machine without showing anything new.
const LARGEST_BURST: u64 = 600;

#[derive(Debug)]
pub(super) struct Plan {
    /// The nodes' `limits.window`. A small one makes a long backlog cheap.
    pub(super) window: u64,
    pub(super) relay: Option<bool>,
    pub(super) phases: Vec<Phase>,
}

/// One fault, and what every client does meanwhile.
#[derive(Debug)]
pub(super) struct Phase {
    pub(super) fault: Fault,
    pub(super) round_trip_ms: u64,
    /// The time limit of each single call.
    pub(super) deadline_ms: u64,
    /// Whether the program cancels the call at that time, instead of giving the client a deadline.
    pub(super) cancels: bool,
    /// The pause between single calls.
    pub(super) gap_ms: u64,
    /// `"lease"` or `"lock"`. Renewals help to notice a silent node, so some phases hold nothing.
    pub(super) holds: Option<&'static str>,
    pub(super) ttl_ms: u64,
    /// How long an outage or a pause lasts.
    pub(super) stall_ms: u64,
    /// How many increments start at once, just before the fault.
    pub(super) burst: u64,
    /// The phase begins with a write and a wait for a lock, which are given up after this time.
    pub(super) gives_up_ms: Option<u64>,
}

impl Plan {
    pub(super) fn draw(seed: u64) -> Self {
        let mut order = Chance::stream(seed / 2, "faults", 0, 0);
        let mut faults = FAULTS;
        faults.sort_by_cached_key(|_| order.draw());
        let own = faults.into_iter().skip(usize::from(seed % 2 == 1)).step_by(2);
        let mut chance = Chance::stream(seed, "clients", 0, 0);
        let has_backlog = own.clone().any(|fault| fault == Fault::Backlog);
        let window = logarithmic(&mut chance, 4, if has_backlog { 16 } else { 1_024 });
        let relay = chance.pick(&[None, None, Some(false), Some(true)]);
        let phases = own.map(|fault| Phase::draw(&mut chance, fault, window)).collect();
        Self { window, relay, phases }
    }
}

impl Phase {
    fn draw(chance: &mut Chance, fault: Fault, window: u64) -> Self {
        let is_about_leases = matches!(fault, Fault::Backlog | Fault::Outage | Fault::PauseClients);
        let is_distant = matches!(fault, Fault::Backlog | Fault::None);
        let round_trip_ms = logarithmic(chance, if is_distant { 60 } else { 1 }, 200);
        let ttl_ms = logarithmic(chance, 2_000, if is_about_leases { 4_000 } else { 10_000 });
        let stall_ms = ttl_ms * chance.between(60, 160) / 100;
        let burst = match fault {
            Fault::Backlog => window * stall_ms / round_trip_ms,
            Fault::KillLeader | Fault::StopLeader => logarithmic(chance, window, 16 * window),
            _ if chance.percent(25) => logarithmic(chance, 2, 16 * window),
            _ => 0,
        };
        let longest_deadline_ms = chance.pick(&[400, 30_000]);
        Self {
            fault,
            round_trip_ms,
            deadline_ms: logarithmic(chance, 50, longest_deadline_ms),
            cancels: chance.percent(30),
            gap_ms: logarithmic(chance, 40, 700),
            holds: (is_about_leases || chance.percent(30)).then(|| chance.pick(&["lease", "lock"])),
            ttl_ms,
            stall_ms,
            burst: burst.min(LARGEST_BURST),
            gives_up_ms: chance.percent(50).then(|| logarithmic(chance, 10, 200)),
        }
    }

    /// How much longer than a fresh connection an old client may be without service.
    pub(super) fn allowance(&self) -> Duration {
        Duration::from_millis(match self.fault {
            Fault::None | Fault::Backlog | Fault::Outage => 0,
            Fault::KillLeader | Fault::StopLeader | Fault::NewToken | Fault::RefusedToken => 1_500,
            Fault::FreezeLeader => 3_000,
            Fault::PauseClients => self.stall_ms,
        })
    }
}

/// A number in `[from, to]`. Each doubling is about equally likely.
fn logarithmic(chance: &mut Chance, from: u64, to: u64) -> u64 {
    let low = from << chance.below(u64::from(((to - 1) / from).ilog2()) + 1);
    chance.between(low, to.min(2 * low))
}
