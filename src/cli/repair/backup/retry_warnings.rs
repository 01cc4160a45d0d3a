//! The warnings of `backup follow` about failures that it retries.

use quorate_actors::runtime::logging::Repeated;
use quorate_backup::archive::follow::Complaints;

use crate::cli::shared::output::warn;

/// Warns of each cause of a lasting failure once a minute.
pub(super) struct RetryWarnings {
    json: bool,
    /// The warnings since the last success.
    said: Option<Repeated>,
}

impl RetryWarnings {
    pub(super) fn new(json: bool) -> Self {
        Self { json, said: None }
    }

    fn is_due(&mut self, text: &str) -> bool {
        // The errors of `tempfile` end with a random name (`PathError` in its error.rs).
        let text = text.split_once(" at path ").map_or(text, |(start, _)| start);
        // Revisions, times and the checksums in files' names change from one attempt to the next.
        let cause = text.replace(|letter: char| letter.is_ascii_hexdigit(), "");
        self.said.get_or_insert_default().is_due(&cause)
    }
}

impl Complaints for RetryWarnings {
    fn complain(&mut self, text: &str) {
        if self.is_due(text) {
            warn(self.json, &format!("{text}. The archiver keeps trying"));
        }
    }

    fn end(&mut self) -> bool {
        self.said.take().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_gets_one_warning_until_a_success() {
        let mut complaints = RetryWarnings::new(false);
        let texts = ["no space for 9-0a1f.log", "the token is wrong", "no space for 10-be07.log"];
        assert_eq!(texts.map(|text| complaints.is_due(text)), [true, true, false]);
        assert!(complaints.end());
        assert!(complaints.is_due(texts[0]));
    }

    #[test]
    fn the_random_name_of_a_temporary_file_is_not_a_new_cause() {
        let folder = tempfile::tempdir().unwrap();
        let error = || tempfile::NamedTempFile::new_in(folder.path().join("gone")).unwrap_err();
        let mut complaints = RetryWarnings::new(false);
        assert!(complaints.is_due(&error().to_string()));
        assert!(!complaints.is_due(&error().to_string()));
    }
}
