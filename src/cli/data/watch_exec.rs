//! `watch --exec`: runs a shell command for each event, one at a time.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use quorate_client::Event;
use quorate_tools::files::read_bounded;
use quorate_tools::text::escape;

use crate::cli::args::Common;
use crate::cli::shared::job::{CLEANUP, Job, Limit};
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::stderr::say;

/// The largest value to pass in an environment variable. Linux allows at most 128 KiB.
const VARIABLE_BYTES: usize = 64 << 10;
/// Larger files are not scripts, and are not searched for a variable's name.
const SCRIPT_BYTES: u64 = 1 << 20;

/// The command of a watch, and its job while one runs.
pub(super) struct Exec<'a> {
    common: &'a Common,
    command: &'a str,
    job: Option<Job>,
}

impl<'a> Exec<'a> {
    pub(super) fn new(common: &'a Common, command: &'a str) -> Self {
        Self { common, command, job: None }
    }

    /// Runs the command for an event. The value is also passed on standard input, which allows any
    /// bytes. `resume` is the option with which a new watch repeats this event and misses no other.
    pub(super) async fn run(
        &mut self,
        revision: u64,
        event: &Event,
        resume: &str,
    ) -> Result<(), Failed> {
        let variables = self.variables(revision, event, resume)?;
        let input = input(&event.entry.value).map_err(|error| Failed::file("the value", &error))?;
        let job = Job::start(self.common, "sh", Limit::NONE, |shell| {
            shell.arg("-c").arg(self.command).stdin(input);
            shell.env_remove("QUORATE_KEY").env_remove("QUORATE_VALUE").envs(variables);
            shell.env("QUORATE_EVENT", event.kind.as_str());
            shell.env("QUORATE_REVISION", revision.to_string());
        })?;
        let code = self.job.insert(job).wait().await;
        self.job = None;
        if code == exit::OK {
            return Ok(());
        }
        let text = format!(
            "the command ended with exit code {code} at revision {revision}: resume with {resume}"
        );
        Err(Failed::new(code, "command", text))
    }

    /// Ends the job that an interrupted [`run`](Self::run) has left.
    pub(super) async fn end(self) {
        if let Some(job) = self.job {
            job.end(CLEANUP).await;
        }
    }

    /// The key and the value, as far as variables can hold them. A shell takes an unset variable for
    /// an empty one, so a command that names it must not run.
    fn variables<'e>(
        &self,
        revision: u64,
        event: &'e Event,
        resume: &str,
    ) -> Result<Vec<(&'static str, &'e OsStr)>, Failed> {
        let mut variables = Vec::new();
        for (name, bytes, advice) in [
            ("QUORATE_KEY", &event.entry.key, "Without --exec, --json prints any key"),
            ("QUORATE_VALUE", &event.entry.value, "The command gets the value on standard input"),
        ] {
            let Some(why) = unfit_for_variable(bytes) else {
                variables.push((name, OsStr::from_bytes(bytes)));
                continue;
            };
            let key = escape(&event.entry.key);
            let text =
                format!("{name} is not set for \"{key}\" at revision {revision}: {why}. {advice}");
            if names(self.command, name) {
                let text =
                    format!("{text}. The command was not run: change it, and resume with {resume}");
                return Err(Failed::new(exit::USAGE, "too_large", text));
            }
            say(format_args!("quorate: {text}"));
        }
        Ok(variables)
    }
}

/// Why an environment variable cannot hold these bytes.
fn unfit_for_variable(bytes: &[u8]) -> Option<String> {
    if bytes.len() > VARIABLE_BYTES {
        return Some(format!("it would have {} bytes, the limit is {VARIABLE_BYTES}", bytes.len()));
    }
    bytes.contains(&0).then(|| "a variable cannot hold a NUL byte".to_owned())
}

/// Whether a variable's name occurs in a shell command, or in a script that the command names.
fn names(command: &str, variable: &str) -> bool {
    let expanded = expanded(command);
    let words = || expanded.split(|it: char| it.is_whitespace() || "\"';|&()".contains(it));
    let path = std::env::var_os("PATH").unwrap_or_default();
    // The command may change into any folder that it names.
    let named = words().chain(["."]).map(PathBuf::from).filter(|it| it.is_dir());
    let folders: Vec<_> = std::env::split_paths(&path).chain(named).collect();
    let mut files = words().flat_map(|word| folders.iter().map(move |folder| folder.join(word)));
    command.contains(variable)
        || files.any(|file| script(&file).is_some_and(|text| text.contains(variable)))
}

/// The command with the environment's values in place of `~` and of variables.
fn expanded(command: &str) -> String {
    let mut variables: Vec<_> = std::env::vars_os().collect();
    // `$HOME` must not replace the start of `$HOME_2`.
    variables.sort_by_key(|(name, _)| std::cmp::Reverse(name.len()));
    variables.iter().fold(command.replace("~/", "$HOME/"), |text, (name, value)| {
        let (name, value) = (name.display(), value.to_string_lossy());
        text.replace(&format!("${{{name}}}"), &value).replace(&format!("${name}"), &value)
    })
}

fn script(file: &Path) -> Option<String> {
    file.metadata().ok().filter(|it| it.is_file() && it.len() <= SCRIPT_BYTES)?;
    let bytes = read_bounded(File::open(file).ok()?, SCRIPT_BYTES).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// A file without a name that holds the value. Through a pipe, the command would take a part of the
/// value for the whole if the watch ended in between.
fn input(value: &[u8]) -> io::Result<File> {
    #[cfg(target_os = "linux")]
    let mut file = File::from(rustix::fs::memfd_create("value", rustix::fs::MemfdFlags::CLOEXEC)?);
    #[cfg(not(target_os = "linux"))]
    let mut file = tempfile::tempfile()?;
    file.write_all(value)?;
    file.rewind()?;
    Ok(file)
}
