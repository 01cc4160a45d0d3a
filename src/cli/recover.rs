//! `recover`: makes a backup from the data directory of a node that survived its cluster.

use quorate_core::kv::StateMachine;
use quorate_core::kv::backup::Head;
use quorate_core::raft::Boot;
use quorate_core::types::{Index, Position};
use quorate_core::wal::Recovered;

use super::args::{Common, RecoverArgs};
use super::backup::{begin, line, write};
use super::output::{Failed, exit};
use crate::store::aside;
use crate::store::data_dir::DataDir;
use crate::store::logs;

mod longest;

/// Runs `quorate recover`: applies the node's whole log to its checkpoint. This includes entries
/// that may not have been committed, because losing an acknowledged write would be worse.
///
/// # Errors
/// If the directory is in use, damaged or holds no state, or if another node has a longer log.
pub fn recover(common: &Common, args: &RecoverArgs) -> Result<(), Failed> {
    let data = DataDir::look(&args.from)
        .map_err(|error| Failed::new(error.exit_code(), "data_directory", error.to_string()))?;
    let out = begin(&args.out)?;
    let found = logs::inspect(&args.from, data.log_owner());
    let found = found.map_err(|error| {
        Failed::new(exit::DAMAGED, "damaged", format!("damaged data: {error}. Nothing was written"))
    })?;
    let state = aside::best(&args.from.join("state"), 64 << 20, found.base.index);
    let mut state = state
        .map_err(|error| Failed::new(exit::DAMAGED, "damaged", format!("damaged data: {error}")))?;
    let from = state.applied();
    replay(&mut state, found).map_err(|base| {
        let text = format!(
            "{} cannot be recovered: its checkpoint holds the state up to {}, and its log begins after {base}. \
             Try another node's directory, or restore a backup",
            args.from.display(),
            state.position(),
        );
        Failed::new(exit::DAMAGED, "damaged", text)
    })?;
    if state.applied() == Index(0) {
        return Err(Failed::new(exit::NO, "not_found", "there is no state in that directory"));
    }
    state.require_keys().map_err(|failure| Failed::new(exit::NO, "not_found", failure.message))?;
    if !args.force {
        longest::require(common, args, &data, &state)?;
    }
    let state = state.nameless();
    let entries = state.applied().0 - from.0;
    let head = Head::of(&state, data.cluster(), data.cluster_id(), env!("CARGO_PKG_VERSION"));
    let to_stderr = out.is_stdout();
    write(common, (&args.out, out), state, &head)?;
    let from = format!(
        "from node {}'s checkpoint and {entries} entries of its log. The backup lacks acknowledged writes that this node \
         never received, and may include writes that no quorum stored",
        data.node()
    );
    line(to_stderr, from)?;
    let file = if to_stderr { "FILE".into() } else { args.out.to_string_lossy() };
    line(to_stderr, format_args!("next: quorate restore {file} --config NEW.toml"))
}

/// Applies the log entries after the state's index. As on node startup, a log that predates an
/// installed snapshot is ignored.
///
/// # Errors
/// Returns the log's base position if there is a gap between the state and the log.
fn replay(state: &mut StateMachine, found: Recovered) -> Result<(), Position> {
    let boot = Boot {
        settled: found.settled,
        hard_state: found.hard_state,
        base: found.base,
        unloaded: found.unloaded,
        entries: found.entries,
        state: state.position(),
        state_membership: state.membership().cloned(),
    };
    let (boot, _) = boot.reconciled();
    if boot.base.index > state.applied() {
        return Err(boot.base);
    }
    let from = state.applied();
    for entry in boot.entries.iter().filter(|entry| entry.index > from) {
        state.apply(entry);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_core::types::{Entry, Payload, Term};

    use super::*;

    fn entries(range: std::ops::RangeInclusive<u64>, term: u64) -> Vec<Entry> {
        let entry = |index| Entry { index: Index(index), term: Term(term), payload: Payload::Noop };
        range.map(entry).collect()
    }

    fn state(through: u64, term: u64) -> StateMachine {
        let mut state = StateMachine::new();
        for entry in entries(1..=through, term) {
            state.apply(&entry);
        }
        state
    }

    #[test]
    fn a_log_goes_on_where_the_checkpoint_ends() {
        let mut state = state(5, 1);
        let found = Recovered { entries: entries(1..=9, 1), ..Recovered::default() };
        assert_eq!(replay(&mut state, found), Ok(()));
        assert_eq!(state.applied(), Index(9));
    }

    /// The node crashed after the snapshot became durable, but before its log was reset.
    #[test]
    fn a_log_older_than_an_installed_snapshot_is_not_replayed() {
        for last in [3, 8] {
            let mut state = state(5, 2);
            let found = Recovered { entries: entries(1..=last, 1), ..Recovered::default() };
            assert_eq!(replay(&mut state, found), Ok(()));
            assert_eq!(state.applied(), Index(5));
        }
    }

    #[test]
    fn a_gap_between_checkpoint_and_log_is_refused() {
        let base = Position { index: Index(7), term: Term(1) };
        let found = Recovered { base, entries: entries(8..=9, 1), ..Recovered::default() };
        assert_eq!(replay(&mut state(5, 1), found), Err(base));
    }
}
