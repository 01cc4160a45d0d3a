//! Remembers which steps have passed, so that a release or the long checks can resume.

use std::fs;
use std::path::{Path, PathBuf};

use crate::shell;

/// Prints a hash of the commit and of all changes to it, except those that the step `hunt` makes.
const SOURCES: &str = "{ git rev-parse HEAD; \
                       git diff HEAD -- . ':!docs/design/reliability.*' ':!src/sim/README.md'; \
                       git ls-files --others --exclude-standard; } | git hash-object --stdin";

/// A folder with an empty file for each step that has passed on these sources.
pub(crate) struct Progress(PathBuf);

impl Progress {
    pub(crate) fn of_sources() -> Result<Self, String> {
        Ok(Self::at(&shell::root().join("target/release-steps"), shell::output(SOURCES)?.trim()))
    }

    pub(crate) fn at(folder: &Path, sources: &str) -> Self {
        Self(folder.join(sources))
    }

    pub(crate) fn has_passed(&self, step: &str) -> bool {
        self.0.join(step).exists()
    }

    /// Runs a step. If it fails or is interrupted, an earlier success no longer counts.
    pub(crate) fn record(
        &self,
        step: &str,
        run: impl FnOnce() -> Result<(), String>,
    ) -> Result<(), String> {
        let file = self.0.join(step);
        let failed = |error| format!("{}: {error}", file.display());
        if self.has_passed(step) {
            fs::remove_file(&file).map_err(failed)?;
        }
        run()?;
        fs::create_dir_all(&self.0).and_then(|()| fs::write(&file, "")).map_err(failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_run_on_the_same_sources_counts() {
        let folder = std::env::temp_dir().join(format!("quorate-steps-{}", std::process::id()));
        let progress = Progress::at(&folder, "first");
        progress.record("lint", || Ok(())).unwrap();
        assert!(Progress::at(&folder, "first").has_passed("lint"));
        assert!(!progress.has_passed("test"));
        assert!(!Progress::at(&folder, "second").has_passed("lint"));

        assert_eq!(progress.record("lint", || Err("broken".to_owned())).unwrap_err(), "broken");
        assert!(!progress.has_passed("lint"));
        fs::remove_dir_all(folder).unwrap();
    }
}
