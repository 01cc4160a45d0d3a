//! Reads a token from its file, and writes a new one where only its owner can read it.

use std::io::Write;
use std::path::Path;

use quorate_net::{secrets, text};
use quorate_tools::text::shell_word;
use serde_json::json;

use crate::cli::args::Common;
use crate::cli::shared::out_file::OutFile;
use crate::cli::shared::output::{Failed, exit};

/// The most bytes to read from a token file, far more than any token needs.
const LONGEST_BYTES: u64 = 64 << 10;

/// Reads the token from a file.
pub(crate) fn read(file: &Path) -> Result<String, Failed> {
    let name = file.display().to_string();
    let failed = |text: String| Failed::new(exit::CONFIG, "token", text);
    let unusable = |why: &str| {
        failed(format!("the token's file {name}: {why}. It must hold one token and nothing else"))
    };
    let text = text::read_file(file, LONGEST_BYTES).map_err(|error| {
        match secrets::kind_in(&name).or(name.starts_with("qt_").then_some("a token")) {
            Some(kind) => failed(format!(
                "--token-file (or QUORATE_TOKEN_FILE) takes a file name, and that is {kind}: \
                     save that in a file, and pass the file's name"
            )),
            None => unusable(&error.to_string()),
        }
    })?;
    secrets::token_of_file(&text).map(str::to_owned).map_err(unusable)
}

/// The output for a new token. It is opened before the token is created, because a token that
/// cannot be written is lost.
pub(crate) struct TokenDestination {
    file: OutFile,
    name: String,
    json: bool,
}

impl TokenDestination {
    /// Opens the `--out` file, or else standard output.
    pub(crate) fn open(common: &Common, out: Option<&Path>) -> Result<Self, Failed> {
        let name = out.map_or("standard output".to_owned(), |out| out.display().to_string());
        let file = OutFile::open(out.unwrap_or(Path::new("-")), common.json());
        let file = file.map_err(|error| Failed::file(&name, &error))?;
        if let OutFile::Beside { target, .. } = &file
            && target.metadata().is_ok_and(|it| it.len() > 0)
        {
            let text = format!("{name} exists and may hold another token: no token was made");
            return Err(Failed::new(exit::NO, "exists", text));
        }
        Ok(Self { json: common.json() && file.is_stdout(), file, name })
    }

    /// Writes the token durably.
    pub(crate) fn write(mut self, name: &str, secret: &str) -> Result<(), Failed> {
        let line = if self.json {
            format!("{}\n", json!({"name": name, "token": secret}))
        } else {
            format!("{secret}\n")
        };
        self.file.write_all(line.as_bytes()).and_then(|()| self.file.finish()).map_err(|error| {
            let failed = Failed::file(&self.name, &error);
            let message = format!(
                "{}. For a new secret, run `quorate token rotate {}`",
                failed.message,
                shell_word(name)
            );
            Failed { message, ..failed }
        })
    }
}
