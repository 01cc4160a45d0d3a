//! Runs the `quorate` command and collects its exit code and output.

use std::borrow::BorrowMut;
use std::io::Write;
use std::process::{Command, Output, Stdio};

/// The exit code and output of a finished command.
#[derive(Debug)]
pub struct Finished {
    /// The exit code, or `None` if a signal ended the command.
    pub code: Option<i32>,
    /// Standard output, with invalid UTF-8 replaced.
    pub out: String,
    /// Standard error, with invalid UTF-8 replaced.
    pub err: String,
    /// Standard output, byte for byte.
    pub raw_out: Vec<u8>,
}

impl Finished {
    /// Standard output followed by standard error.
    #[must_use]
    pub fn text(&self) -> String {
        format!("{}{}", self.out, self.err)
    }

    /// The exit code and [`Self::text`].
    #[must_use]
    pub fn code_and_text(&self) -> (Option<i32>, String) {
        (self.code, self.text())
    }

    /// The exit code and standard output.
    #[must_use]
    pub fn code_and_out(&self) -> (Option<i32>, String) {
        (self.code, self.out.clone())
    }

    /// Removes the white space around `out` and `err`.
    #[must_use]
    pub fn trimmed(self) -> Self {
        Self { out: self.out.trim().to_owned(), err: self.err.trim().to_owned(), ..self }
    }

    /// Asserts that the command succeeded and printed valid UTF-8. Returns standard output.
    #[track_caller]
    pub fn success(self) -> String {
        assert_eq!(self.code, Some(0), "{}", self.text());
        str::from_utf8(&self.raw_out).expect("the output is UTF-8");
        self.out
    }
}

impl From<Output> for Finished {
    fn from(output: Output) -> Self {
        Self {
            code: output.status.code(),
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
            raw_out: output.stdout,
        }
    }
}

/// Runs a command that needs its own directory, environment or options. For the usual case, see
/// [`Cluster::quorate`](crate::Cluster::quorate).
pub fn run(mut command: impl BorrowMut<Command>) -> Finished {
    command.borrow_mut().output().expect("the command can be started").into()
}

/// Runs a command with `input` on its standard input.
pub fn run_with_input(mut command: Command, input: &[u8]) -> Finished {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the command can be started");
    // The command may exit without reading its input.
    let _ = child.stdin.take().expect("standard input is a pipe").write_all(input);
    child.wait_with_output().expect("the command exits").into()
}

/// Splits a command line at white space. Quotes have no special meaning.
#[must_use]
pub fn split(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}
