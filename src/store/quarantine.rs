//! The files of a node that has found its state wrong: its [`QuarantineState`], and a copy of that
//! state.

use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_core::corruption_check::{FILE, QuarantineState, Stage};
use quorate_protocol::types::Index;

/// Reads the quarantine state, if it has a file. An unreadable file keeps the node in quarantine.
#[must_use]
pub fn load(data_dir: &Path) -> Option<QuarantineState> {
    let parsed = match std::fs::read_to_string(data_dir.join(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return None,
        read => read.ok().and_then(|text| toml::from_str(&text).ok()),
    };
    parsed.or_else(|| {
        Some(QuarantineState { stage: Stage::Repeated, cause: format!("{FILE} is unreadable") })
    })
}

/// Why a stopped node's state must not be used, if it was in quarantine.
#[must_use]
pub fn objection(data_dir: &Path) -> Option<String> {
    let quarantine_state = load(data_dir).filter(|it| it.stage.is_quarantine())?;
    Some(format!("the node has found that its state is wrong ({})", quarantine_state.cause))
}

/// Stores the quarantine state durably.
///
/// # Errors
/// Any I/O error.
pub fn save(data_dir: &Path, quarantine_state: &QuarantineState) -> io::Result<()> {
    crate::data_dir::files::write(
        data_dir,
        FILE,
        &toml::to_string(quarantine_state).map_err(io::Error::other)?,
    )
}

/// Keeps the backup of a wrong state, and returns its path. Only an operator removes it.
///
/// # Errors
/// Any I/O error, also one among `pieces`. No file is left then.
pub fn set_aside(
    data_dir: &Path,
    applied: Index,
    pieces: impl Iterator<Item = io::Result<Bytes>>,
) -> io::Result<PathBuf> {
    let new = data_dir.join("state.wrong.new");
    let path = data_dir.join(format!("state.wrong-{applied}.backup"));
    drop(std::fs::remove_file(&new));
    let write = || {
        let mut file = crate::permissions::create_new(&new)?;
        for piece in pieces {
            file.write_all(&piece?)?;
            // One large sync would delay those of the log.
            file.sync_data()?;
        }
        std::fs::rename(&new, &path)
    };
    write().inspect_err(|_| drop(std::fs::remove_file(&new)))?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quarantine_state_is_kept_and_a_damaged_one_needs_an_operator() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(load(dir.path()), None);
        let quarantine_state =
            QuarantineState { stage: Stage::Healed, cause: "it \"differed\"".to_owned() };
        save(dir.path(), &quarantine_state).unwrap();
        assert_eq!(load(dir.path()), Some(quarantine_state));
        std::fs::write(dir.path().join(FILE), [0xff]).unwrap();
        assert_eq!(load(dir.path()).unwrap().stage, Stage::Repeated);
    }

    #[test]
    fn an_interrupted_copy_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let pieces = [Ok(Bytes::from("half")), Err(ErrorKind::StorageFull.into())];
        set_aside(dir.path(), Index(7), pieces.into_iter()).unwrap_err();
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    }
}
