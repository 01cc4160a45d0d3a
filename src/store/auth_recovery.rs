//! The two files by which `quorate auth recover` talks to a running node. Write access to the data
//! directory is the authorisation: anybody who has it could also replace the node's data.
//!
//! Neither file holds a secret. The command writes the request, and the node replaces it with the answer.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use quorate_protocol::store::TokenRequest;
use quorate_protocol::wire::client::TokenHash;
use serde::{Deserialize, Serialize};

const REQUEST: &str = "token-request";
const ANSWER: &str = "token-answer";
/// How long a request is valid. After that, the command that wrote it has given up, so nobody would
/// have the new token's secret.
const LASTS: Duration = Duration::from_secs(60);

#[derive(Serialize, Deserialize)]
struct Answer {
    hash: TokenHash,
    error: Option<String>,
}

/// Puts a request into a data directory.
///
/// # Errors
/// If the directory cannot be written.
pub fn ask(dir: &Path, request: &TokenRequest) -> io::Result<()> {
    let new = dir.join(format!("{REQUEST}.{}", std::process::id()));
    let mut file = OpenOptions::new().write(true).create_new(true).open(&new)?;
    // The node may run as another user.
    file.set_permissions(PermissionsExt::from_mode(0o644))?;
    file.write_all(toml::to_string(request).map_err(io::Error::other)?.as_bytes())?;
    std::fs::rename(new, dir.join(REQUEST))
}

/// Removes a request. Returns false if the node has taken it.
#[must_use]
pub fn withdraw(dir: &Path) -> bool {
    std::fs::remove_file(dir.join(REQUEST)).is_ok()
}

/// Removes the request, and returns it with the id of the user that wrote it.
#[must_use]
pub fn take(dir: &Path) -> Option<(TokenRequest, u32)> {
    let path = dir.join(REQUEST);
    let file = path.symlink_metadata().ok().filter(|file| file.is_file())?;
    let text = std::fs::read_to_string(path).ok()?;
    let is_old = file.modified().ok()?.elapsed().is_ok_and(|age| age > LASTS);
    (withdraw(dir) && !is_old).then_some((toml::from_str(&text).ok()?, file.uid()))
}

/// Writes the answer to a request.
///
/// # Errors
/// If the directory cannot be written.
pub fn answer(dir: &Path, request: &TokenRequest, result: Result<(), String>) -> io::Result<()> {
    let answer = Answer { hash: request.hash, error: result.err() };
    super::data_dir::files::write(dir, ANSWER, &toml::to_string(&answer).map_err(io::Error::other)?)
}

/// Removes and returns the answer to a request, if it is there.
#[must_use]
pub fn take_answer(dir: &Path, request: &TokenRequest) -> Option<Result<(), String>> {
    let path = dir.join(ANSWER);
    let answer: Answer = toml::from_str(&std::fs::read_to_string(&path).ok()?).ok()?;
    (answer.hash == request.hash).then(|| {
        drop(std::fs::remove_file(path));
        answer.error.map_or(Ok(()), Err)
    })
}
