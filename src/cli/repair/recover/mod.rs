//! `recover`: makes a backup from the data directory of a node that survived its cluster.

use std::path::Path;

use quorate_core::kv::StateMachine;
use quorate_core::kv::backup::Head;
use quorate_core::types::Index;
use quorate_core::wal::Recovered;
use quorate_node::boot::replay;

use crate::cli::args::{Common, RecoverArgs};
use crate::cli::repair::backup::{begin, line, write};
use crate::cli::repair::doctor::{Copied, inspect_log};
use crate::cli::shared::output::{Failed, exit};
use crate::store::aside;
use crate::store::checkpoint::{CheckpointError, SledCheckpoints};
use crate::store::data_dir::DataDir;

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
    let log = inspect_log(&args.from, data.log_owner())?;
    let log =
        log.map_err(|error| damaged(format!("damaged data: {error}. Nothing was written")))?;
    let (state, from) = best_state(&args.from, &log)?;
    drop(log);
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

/// Applies the log to the node's checkpoint, or else to one that was moved aside. Also returns the
/// index of that checkpoint.
fn best_state(dir: &Path, log: &Recovered) -> Result<(StateMachine, Index), Failed> {
    let own = replayed(dir, "state", log);
    if own.as_ref().map_or_else(|failed| failed.exit == exit::DISK, |_| true) {
        return own;
    }
    if log.base.index == Index(0) {
        let mut state = StateMachine::default();
        return replay(&mut state, log.clone()).map_or(own, |()| Ok((state, Index(0))));
    }
    let others = aside::found(&dir.join("state"));
    let mut names = others.iter().filter_map(|path| path.file_name()?.to_str());
    names.find_map(|name| replayed(dir, name, log).ok()).map_or(own, Ok)
}

/// Opens a copy of the checkpoint of that name, or the original if a copy fits nowhere.
fn replayed(dir: &Path, name: &str, log: &Recovered) -> Result<(StateMachine, Index), Failed> {
    let mut from = Ok(Index(0));
    let mut apply = |state: &mut StateMachine| {
        let before = state.applied();
        from = replay(state, log.clone()).map(|()| before);
    };
    let original = dir.join(name);
    let state = if original.exists() {
        let copied = Copied::of(dir, name);
        let path = copied.as_ref().map_or(dir, Copied::path).join(name);
        SledCheckpoints::keys_of(&path, 64 << 20, apply).map_err(|error| {
            let text =
                error.to_string().replace(&*path.to_string_lossy(), &original.to_string_lossy());
            match (error, &copied) {
                (CheckpointError::Store(_), Err(why)) => Failed::new(
                    exit::DISK,
                    "disk",
                    format!("disk error: {text}. Copying the checkpoint failed too: {why}"),
                ),
                _ => damaged(format!("damaged data: {text}")),
            }
        })?
    } else {
        let mut state = StateMachine::default();
        apply(&mut state);
        state
    };
    let from = from.map_err(|base| {
        damaged(format!(
            "{} cannot be recovered: its checkpoint holds the state up to {}, and its log begins after {base}. \
             Try another node's directory, or restore a backup",
            dir.display(),
            state.position(),
        ))
    })?;
    Ok((state, from))
}

fn damaged(text: String) -> Failed {
    Failed::new(exit::DAMAGED, "damaged", text)
}

#[cfg(test)]
mod tests {
    use quorate_core::types::{Entry, Payload, Position, Term};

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
