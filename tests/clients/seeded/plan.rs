//! Draws what a seed does: its settings, its faults, and the numbers of the calls during each fault.

use std::time::Duration;

use quorate_sim::chance::Chance;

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
    /// All nodes hang for longer than the leases last that the clients hold.
    LongOutage,
    /// The programs do not run until their sessions have expired.
    Nap(Closing),
    /// The balancer breaks connections, and refuses the next ones.
    Refusals,
}

/// When a program can see that its connections were closed during a nap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Closing {
    DuringNap,
    /// Only after it could send, as when its runtime was idle and has not yet read its sockets.
    AfterNap,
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

/// No fault but a nap lasts as long.
const LONG_SESSION_MS: u64 = 60_000;

/// More calls would load the machine without showing anything new.
const LARGEST_BURST: u64 = 600;

/// One cluster, its programs, and their faults.
#[derive(Debug)]
pub(super) struct Plan {
    /// The nodes' `limits.window`. A small one makes a long backlog cheap.
    pub(super) window: u64,
    pub(super) relay: Option<bool>,
    pub(super) session_ttl_ms: u64,
    /// Whether the clients know only a balancer, and the nodes' own addresses drop packets.
    pub(super) is_balanced: bool,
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
    /// Whether the programs also keep a registration, if they hold something.
    pub(super) registers: bool,
    /// Whether they add jobs to a queue, and work on them.
    pub(super) has_jobs: bool,
    /// What their account gets at the start. It often runs out before the phase ends.
    pub(super) deposit: u64,
    /// How many connections in a row the balancer refuses.
    pub(super) refusals: u64,
}

impl Plan {
    /// The plans of a seed. Its surroundings get a cluster of their own, because they would excuse
    /// what the other faults must find, such as an unknown outcome after a pause.
    pub(super) fn draw(seed: u64) -> [Self; 2] {
        let surroundings = if seed.is_multiple_of(2) { Self::balanced } else { Self::napping };
        [Self::direct(seed), surroundings(&mut Chance::stream(seed, "surroundings", 0, 0))]
    }

    fn direct(seed: u64) -> Self {
        let mut order = Chance::stream(seed / 2, "faults", 0, 0);
        let mut faults = FAULTS;
        faults.sort_by_cached_key(|_| order.draw());
        let own = faults.into_iter().skip(usize::from(seed % 2 == 1)).step_by(2);
        let mut chance = Chance::stream(seed, "clients", 0, 0);
        let has_backlog = own.clone().any(|fault| fault == Fault::Backlog);
        let window = logarithmic(&mut chance, 4, if has_backlog { 16 } else { 1_024 });
        let relay = chance.pick(&[None, None, Some(false), Some(true)]);
        // The seed's other plan is the shorter one if it is a nap.
        let all = own.chain((seed % 2 == 1).then_some(Fault::LongOutage));
        let phases = all.map(|fault| Phase::draw(&mut chance, fault, window)).collect();
        Self { window, relay, session_ttl_ms: LONG_SESSION_MS, is_balanced: false, phases }
    }

    fn balanced(chance: &mut Chance) -> Self {
        let window = logarithmic(chance, 4, 1_024);
        let failover = chance.pick(&[Fault::KillLeader, Fault::StopLeader, Fault::FreezeLeader]);
        let phases = [Fault::Refusals, failover].map(|fault| Phase::draw(chance, fault, window));
        // A client that may not be relayed reaches the leader only by luck.
        let relay = chance.pick(&[None, None, None, Some(true)]);
        let phases = phases.into();
        Self { window, relay, session_ttl_ms: LONG_SESSION_MS, is_balanced: true, phases }
    }

    fn napping(chance: &mut Chance) -> Self {
        let window = logarithmic(chance, 4, 1_024);
        let closing = chance.pick(&[Closing::DuringNap, Closing::AfterNap, Closing::AfterNap]);
        let session_ttl_ms = chance.between(5_000, 7_000);
        let drawn = Phase::draw(chance, Fault::Nap(closing), window);
        // On a slow machine so short a session may end at any time, and a write in flight with it.
        let phase = Phase { stall_ms: session_ttl_ms, burst: 0, has_jobs: false, ..drawn };
        let relay = chance.pick(&[None, None, Some(true)]);
        Self { window, relay, session_ttl_ms, is_balanced: chance.percent(25), phases: vec![phase] }
    }
}

impl Phase {
    fn draw(chance: &mut Chance, fault: Fault, window: u64) -> Self {
        let is_about_leases = matches!(
            fault,
            Fault::Backlog
                | Fault::Outage
                | Fault::LongOutage
                | Fault::PauseClients
                | Fault::Nap(_)
        );
        let is_distant = matches!(fault, Fault::Backlog | Fault::None);
        let round_trip_ms = logarithmic(chance, if is_distant { 60 } else { 1 }, 200);
        let ttl_ms = logarithmic(chance, 2_000, if is_about_leases { 4_000 } else { 10_000 });
        let least_percent = if fault == Fault::LongOutage { 110 } else { 60 };
        let stall_ms = ttl_ms * chance.between(least_percent, 160) / 100;
        let burst = match fault {
            Fault::Backlog => window * stall_ms / round_trip_ms,
            Fault::KillLeader | Fault::StopLeader => logarithmic(chance, window, 16 * window),
            _ if chance.percent(25) => logarithmic(chance, 2, 16 * window),
            _ => 0,
        };
        let longest_deadline_ms = chance.pick(&[400, 30_000]);
        let holds =
            (is_about_leases || chance.percent(30)).then(|| chance.pick(&["lease", "lock"]));
        Self {
            fault,
            round_trip_ms,
            deadline_ms: logarithmic(chance, 50, longest_deadline_ms),
            cancels: chance.percent(30),
            gap_ms: logarithmic(chance, 40, 700),
            holds,
            ttl_ms,
            stall_ms,
            burst: burst.min(LARGEST_BURST),
            gives_up_ms: chance.percent(50).then(|| logarithmic(chance, 10, 200)),
            registers: holds.is_some() && chance.percent(50),
            has_jobs: chance.percent(35),
            deposit: logarithmic(chance, 1, 32),
            refusals: chance.between(6, 8),
        }
    }

    /// How much longer than a fresh connection an old client may be without service.
    pub(super) fn allowance(&self) -> Duration {
        Duration::from_millis(match self.fault {
            Fault::None | Fault::Backlog | Fault::Outage | Fault::LongOutage => 0,
            Fault::KillLeader | Fault::StopLeader | Fault::NewToken | Fault::RefusedToken => 1_500,
            Fault::FreezeLeader => 3_000,
            Fault::PauseClients | Fault::Nap(_) => self.stall_ms,
            Fault::Refusals => 500 * self.refusals,
        })
    }
}

/// A number in `[from, to]`. Each doubling is about equally likely.
fn logarithmic(chance: &mut Chance, from: u64, to: u64) -> u64 {
    let low = from << chance.below(u64::from(((to - 1) / from).ilog2()) + 1);
    chance.between(low, to.min(2 * low))
}

#[test]
fn the_seeds_of_ci_meet_every_fault_and_what_each_must_find() {
    let plans: Vec<Plan> = super::SEEDS.flat_map(Plan::draw).collect();
    let meets = |fault: Fault, is_wanted: fn(&Phase) -> bool| {
        let mut phases = plans.iter().flat_map(|plan| &plan.phases);
        phases.any(|phase| phase.fault == fault && is_wanted(phase))
    };
    let naps = [Closing::DuringNap, Closing::AfterNap].map(Fault::Nap);
    for fault in FAULTS.into_iter().chain(naps).chain([Fault::Refusals]) {
        assert!(meets(fault, |_| true), "{fault:?}");
    }
    // The warning about a lost registration could hide that the other one is missing.
    assert!(meets(Fault::LongOutage, |it| it.holds == Some("lease") && !it.registers));
    assert!(meets(Fault::LongOutage, |it| it.holds == Some("lock")));
    assert!(meets(Fault::LongOutage, |it| it.registers));
    assert!(meets(Fault::KillLeader, |it| it.has_jobs));
    assert!(meets(Fault::FreezeLeader, |it| it.has_jobs));
    assert!(plans.iter().any(|it| it.phases[0].fault == Fault::Refusals && it.relay.is_none()));
}
