//! The cluster's secret, and how reports avoid quoting a secret that is in the wrong place.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_net::secrets::is_base64;

const SHORTEST_BYTES: usize = 32;
pub(super) const HIDDEN: &str = "<not shown>";

/// Reads `cluster.secret_file`. The secret may be any bytes, so it is not decoded as text.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, String> {
    let secret = std::fs::read(path).map_err(|error| format!("cannot be read: {error}"))?;
    let secret = secret.trim_ascii().to_vec();
    if secret.len() < SHORTEST_BYTES {
        return Err(format!("holds {} bytes, at least {SHORTEST_BYTES} are needed", secret.len()));
    }
    let metadata = path.metadata().map_err(|error| error.to_string())?;
    let mode = metadata.mode() & 0o777;
    // Kubernetes and systemd provide secrets as files owned by root and readable by the service's
    // group.
    let forbidden = if metadata.uid() == 0 { 0o037 } else { 0o077 };
    if mode & forbidden != 0 {
        return Err(format!("may be read by others (mode {mode:o})"));
    }
    Ok(secret)
}

/// Whether the value of `cluster.secret_file` may be the secret itself, which has no fixed form.
pub(super) fn may_be_the_secret(written: &str, folder: &Path) -> bool {
    let mut named = Path::new(written).ancestors().filter(|part| part.file_name().is_some());
    written.len() >= SHORTEST_BYTES && !named.any(|part| folder.join(part).exists())
}

/// Whether a key's name says that its value is secret.
pub(super) fn is_secret_name(name: &str) -> bool {
    let name = name.trim().to_ascii_lowercase();
    ["secret", "token", "pass", "auth", "credential"].iter().any(|word| name.contains(word))
        || name.ends_with("key")
}

/// A line of the file, without the value of a secret key and without long random words.
pub(super) fn quotable(line: &str) -> String {
    let mut ends = line.match_indices(['=', ':']).map(|(at, _)| at);
    let line = match ends.find(|at| is_secret_name(&line[..*at])) {
        Some(at) => format!("{} {HIDDEN}", &line[..=at]),
        None => line.to_owned(),
    };
    let words = line.split(|letter| !u8::try_from(letter).is_ok_and(is_base64));
    let random = words.filter(|word| word.len() >= SHORTEST_BYTES);
    random.fold(line.clone(), |line, word| line.replace(word, HIDDEN))
}
