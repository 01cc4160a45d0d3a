//! The saved plans in `src/sim/plans`. The first line of each names the planted bug that it finds,
//! and the claim that then fails: `# finds: NAME=CLAIM`.

use std::path::Path;

use crate::ledger;

/// A saved plan and the bug that it must find.
pub(crate) struct Saved {
    /// The name of the file, without its extension.
    pub(crate) name: String,
    pub(crate) bug: String,
    pub(crate) claim: String,
    #[cfg(feature = "mutants")]
    pub(crate) plan: quorate_sim::plan::Plan,
}

/// All saved plans, by name.
///
/// # Errors
/// If a file cannot be read, or its first line does not name a bug and a claim.
pub(crate) fn all() -> Result<Vec<Saved>, String> {
    let unreadable = |error| format!("cannot list src/sim/plans: {error}");
    let mut plans = Vec::new();
    for entry in std::fs::read_dir(ledger::project("src/sim/plans")).map_err(unreadable)? {
        let path = entry.map_err(unreadable)?.path();
        plans.push(read(&path).map_err(|error| format!("{}: {error}", path.display()))?);
    }
    plans.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(plans)
}

fn read(path: &Path) -> Result<Saved, String> {
    let text = std::fs::read_to_string(path).map_err(|error| error.to_string())?;
    let pair = text.lines().next().and_then(|line| line.strip_prefix("# finds: ")?.split_once('='));
    let (bug, claim) = pair.ok_or("the first line must be `# finds: NAME=CLAIM`")?;
    let saved = Saved {
        name: path.file_stem().unwrap_or_default().to_string_lossy().into_owned(),
        bug: bug.to_owned(),
        claim: claim.to_owned(),
        #[cfg(feature = "mutants")]
        plan: quorate_sim::plan::Plan::from_text(&text).map_err(|error| error.to_string())?,
    };
    if saved.claim.is_empty() || !crate::plant::all_bugs().any(|(name, _)| name == saved.bug) {
        return Err(format!("`{bug}={claim}` must name a bug of src/sim/bugs/names/ and a claim"));
    }
    Ok(saved)
}
