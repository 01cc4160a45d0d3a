//! Decides which of a node's threads are stuck.
//!
//! The supervisor calls [`Watch::round`] once a second. Only rounds count, not the time between
//! them, so a paused process raises no alarm. A silent thread is judged by what the kernel says:
//!
//! | the thread | counts as |
//! |---|---|
//! | waits for a CPU or the disk | slow. The disk has its own rules |
//! | has run since the last round | working, until it has used more time than any job needs |
//! | sleeps, while another thread is slow or in a long job | waiting, perhaps for that thread's lock |
//! | sleeps otherwise, or is stopped | stuck, after a few rounds |

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_raft::Trouble;

/// The time between two rounds.
pub const ROUND: Duration = Duration::from_secs(1);
/// After this many rounds without progress, the node should be restarted.
const DEAD_ROUNDS: u32 = 20;
/// The most CPU time for one job, on a thread that cuts its work into slices.
const BRIEF_JOB: Duration = Duration::from_secs(20);
/// The same on a thread whose jobs grow with the store.
const LONG_JOB: Duration = Duration::from_secs(600);

/// What a node loses while a thread is stuck.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    /// Work in the background. Requests are still answered.
    Upkeep,
    /// Some requests.
    SomeRequests,
    /// All writes and linearizable reads.
    AllRequests,
}

/// What is expected of one kind of thread.
struct Duty {
    loss: Loss,
    /// After this many rounds without progress, it is stuck.
    rounds: u32,
    longest_job: Duration,
    /// Whether it may wait for the disk or for another thread.
    may_wait: bool,
}

impl Duty {
    fn of(name: &str) -> Self {
        let (loss, rounds, longest_job, may_wait) = match name {
            "raft" => (Loss::AllRequests, 3, BRIEF_JOB, false),
            "clock" => (Loss::SomeRequests, 3, BRIEF_JOB, false),
            "clients" => (Loss::SomeRequests, 3, BRIEF_JOB, true),
            "state" => (Loss::AllRequests, 4, LONG_JOB, true),
            // Raft's rules for a silent disk act much sooner.
            "log" => (Loss::SomeRequests, 10, LONG_JOB, true),
            _ => (Loss::Upkeep, 10, LONG_JOB, true),
        };
        Self { loss, rounds, longest_job, may_wait }
    }
}

/// What a thread is doing, according to the kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// It runs, or waits for a CPU or the disk.
    Busy,
    /// It waits for a lock, a message or a timer.
    Asleep,
    /// It was stopped from outside, as by a debugger.
    Stopped,
}

/// Each thread of the process by the kernel's id, with its CPU time so far.
pub type Samples = BTreeMap<u64, (Activity, Duration)>;

/// What one vital thread has shown since the last round.
#[derive(Clone, Copy, Debug)]
pub struct Sign {
    /// The thread's name.
    pub name: &'static str,
    /// Its key in [`Samples`], if the kernel gives one.
    pub id: Option<u64>,
    /// Whether it has shown progress.
    pub has_progressed: bool,
}

/// The stuck threads of a node. It prints as `a stuck thread (state)`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stuck {
    names: Vec<&'static str>,
    /// The worst loss among them.
    pub loss: Loss,
    /// Whether one has been stuck for so long that the node should be restarted.
    pub needs_restart: bool,
}

impl Stuck {
    /// Judges threads by their names and their rounds without progress.
    pub fn among(threads: impl IntoIterator<Item = (&'static str, u32)>) -> Option<Self> {
        let is_stuck = |(name, rounds): &(&str, u32)| *rounds >= Duty::of(name).rounds;
        let stuck: Vec<_> = threads.into_iter().filter(is_stuck).collect();
        let loss = stuck.iter().map(|(name, _)| Duty::of(name).loss).max()?;
        let needs_restart = stuck.iter().any(|(_, rounds)| *rounds >= DEAD_ROUNDS);
        let mut names: Vec<_> = stuck.iter().map(|(name, _)| *name).collect();
        names.sort_unstable();
        names.dedup();
        Some(Self { names, loss, needs_restart })
    }

    /// How poor a leader the node is.
    #[must_use]
    pub fn trouble(&self) -> Trouble {
        if self.loss == Loss::Upkeep { Trouble::Minor } else { Trouble::Severe }
    }

    /// Why a probe fails.
    #[must_use]
    pub fn reason(&self) -> String {
        format!("the node has {self}")
    }

    /// The alarm's cause and remedy, to print after the node's name.
    #[must_use]
    pub fn cause(&self) -> String {
        format!("has {self}: restart the node, and report this with its log")
    }
}

impl std::fmt::Display for Stuck {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let subject = if self.names.len() == 1 { "a stuck thread" } else { "stuck threads" };
        write!(out, "{subject} ({})", self.names.join(", "))
    }
}

/// One thread's record since its last progress.
#[derive(Clone, Copy, Debug, Default)]
struct Silence {
    rounds: u32,
    /// The rounds that count against the thread.
    unexplained: u32,
    /// The CPU time that it has used.
    worked: Duration,
    /// Whether the last round found it slow, or in a long job.
    is_working: bool,
}

/// What the supervisor remembers between rounds.
#[derive(Debug, Default)]
pub struct Watch {
    silences: Vec<Silence>,
    samples: Samples,
}

impl Watch {
    /// Judges one round. Each thread keeps its place in `signs`. `ask_kernel` is called only if a
    /// thread has been silent twice.
    pub fn round(&mut self, signs: &[Sign], ask_kernel: impl FnOnce() -> Samples) -> Option<Stuck> {
        self.silences.resize_with(signs.len(), Silence::default);
        for (sign, silence) in signs.iter().zip(&mut self.silences) {
            silence.rounds += 1;
            if sign.has_progressed {
                *silence = Silence::default();
            }
        }
        let has_doubt = self.silences.iter().any(|it| it.rounds > 1);
        let samples = if has_doubt { ask_kernel() } else { Samples::new() };
        self.note_work(signs, &samples);
        self.count_unexplained(signs, &samples);
        self.samples = samples;
        Stuck::among(signs.iter().zip(&self.silences).map(|(sign, it)| (sign.name, it.unexplained)))
    }

    /// Whether the state machine's thread has been silent twice, for whatever reason. Raft then
    /// compares it with those of other nodes. `signs` are those of the last round.
    #[must_use]
    pub fn is_state_silent(&self, signs: &[Sign]) -> bool {
        signs.iter().zip(&self.silences).any(|(sign, it)| sign.name == "state" && it.rounds > 1)
    }

    fn note_work(&mut self, signs: &[Sign], samples: &Samples) {
        for (sign, silence) in signs.iter().zip(&mut self.silences).filter(|it| it.1.rounds > 1) {
            let Some((activity, time)) = sign.sample(samples) else { continue };
            let before = sign.sample(&self.samples).map_or(time, |(_, before)| before);
            silence.worked += time.saturating_sub(before);
            silence.is_working = (activity == Activity::Busy || time > before)
                && silence.worked <= Duty::of(sign.name).longest_job;
        }
    }

    fn count_unexplained(&mut self, signs: &[Sign], samples: &Samples) {
        // This includes the pools of sled and tokio, which work for the vital threads.
        let mut busy = samples.iter().filter(|(_, (activity, _))| *activity == Activity::Busy);
        let is_any_slow = busy.any(|(id, sample)| self.samples.get(id) == Some(sample))
            || self.silences.iter().any(|it| it.is_working);
        for (sign, silence) in signs.iter().zip(&mut self.silences).filter(|it| it.1.rounds > 0) {
            let could_be_waiting = match sign.sample(samples) {
                Some((activity, _)) => activity == Activity::Asleep && is_any_slow,
                None => silence.rounds > 1,
            };
            if silence.is_working {
                silence.unexplained = 0;
            } else if !(could_be_waiting && Duty::of(sign.name).may_wait) {
                silence.unexplained += 1;
            }
        }
    }
}

impl Sign {
    fn sample(&self, samples: &Samples) -> Option<(Activity, Duration)> {
        samples.get(&self.id?).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::Activity::{Asleep, Busy, Stopped};
    use super::*;

    /// The verdicts of 1,000 rounds in which these threads are silent. Each uses the given
    /// milliseconds of CPU time in a round. A last thread named `pool` is not vital.
    fn verdicts(threads: &[(&'static str, Activity, u64)]) -> Vec<Option<Stuck>> {
        let all = || (0..).zip(threads.iter().copied());
        let signs =
            all().map(|(id, (name, ..))| Sign { name, id: Some(id), has_progressed: false });
        let signs: Vec<_> = signs.filter(|it| it.name != "pool").collect();
        let samples = |round: u64| -> Samples {
            all().map(|(id, (_, it, ms))| (id, (it, Duration::from_millis(ms * round)))).collect()
        };
        let mut watch = Watch::default();
        (0..1_000).map(|round| watch.round(&signs, || samples(round))).collect()
    }

    fn first_alarm(threads: &[(&'static str, Activity, u64)]) -> Option<usize> {
        verdicts(threads).iter().position(Option::is_some).map(|place| place + 1)
    }

    #[test]
    fn a_deadlock_fails_readiness_then_liveness_and_names_its_threads() {
        let all = verdicts(&[("state", Asleep, 0), ("clients", Asleep, 0), ("clients", Asleep, 0)]);
        let after = |rounds: usize| all[rounds - 1].clone().unwrap();
        assert_eq!(all[1], None);
        assert_eq!(after(3).to_string(), "a stuck thread (clients)");
        assert_eq!(after(4).to_string(), "stuck threads (clients, state)");
        assert_eq!(after(4).loss, Loss::AllRequests);
        assert!(!after(19).needs_restart && after(20).needs_restart);
    }

    #[test]
    fn waiting_for_a_cpu_or_the_disk_is_never_stuck() {
        for name in ["raft", "state", "log", "checkpoint"] {
            assert_eq!(first_alarm(&[(name, Busy, 0)]), None, "{name}");
            assert_eq!(first_alarm(&[(name, Asleep, 1)]), None, "{name}");
        }
    }

    #[test]
    fn long_work_is_progress_but_an_endless_loop_is_not() {
        assert_eq!(first_alarm(&[("clients", Busy, 1_000)]), Some(25));
        assert_eq!(first_alarm(&[("checkpoint", Busy, 1_000)]), Some(612));
        assert_eq!(first_alarm(&[("checkpoint", Busy, 100)]), None);
    }

    #[test]
    fn a_slow_thread_excuses_only_those_that_could_wait_for_it() {
        assert_eq!(first_alarm(&[("checkpoint", Asleep, 0), ("pool", Busy, 0)]), None);
        assert_eq!(first_alarm(&[("clients", Asleep, 0), ("state", Busy, 10)]), None);
        assert_eq!(first_alarm(&[("clients", Asleep, 0), ("pool", Busy, 900)]), Some(3));
        assert_eq!(first_alarm(&[("clients", Stopped, 0), ("log", Busy, 0)]), Some(3));
        assert_eq!(first_alarm(&[("raft", Asleep, 0), ("log", Busy, 0)]), Some(3));
    }

    #[test]
    fn without_the_kernel_only_threads_that_never_wait_are_judged_and_progress_ends_the_alarm() {
        let signs =
            |has_progressed| ["raft", "log"].map(|name| Sign { name, id: None, has_progressed });
        let mut watch = Watch::default();
        let all: Vec<_> =
            (0..30).filter_map(|_| watch.round(&signs(false), Samples::new)).collect();
        assert_eq!(all.last().unwrap().names, ["raft"]);
        assert_eq!(watch.round(&signs(true), || panic!("a healthy round reads no file")), None);
    }

    #[test]
    fn the_state_is_silent_from_the_second_round_without_its_own_progress() {
        for (name, expected) in [("state", [false, true, true]), ("log", [false; 3])] {
            let signs = [Sign { name, id: None, has_progressed: false }];
            let mut watch = Watch::default();
            let found = [(); 3].map(|()| {
                watch.round(&signs, Samples::new);
                watch.is_state_silent(&signs)
            });
            assert_eq!(found, expected);
        }
    }
}
