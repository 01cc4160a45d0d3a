//! `backup save --keep`: a directory of backups that are named after their times.

use std::path::Path;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

use crate::error::Error;

const NAME: &str = "%Y%m%dT%H%M%SZ.backup";

/// Calls `save` with a new name in `dir`, and only then removes the backups older than `keep_ms`.
///
/// # Errors
/// If `save` fails, or the directory cannot be read or changed.
pub fn save_in<E: From<Error>>(
    dir: &Path,
    keep_ms: u64,
    save: impl Fn(&Path) -> Result<(), E>,
) -> Result<(), E> {
    let failed = |error| E::from(Error::file(&dir.to_string_lossy(), &error));
    let earlier: Vec<_> = dir.read_dir().and_then(Iterator::collect).map_err(failed)?;
    let now = Timestamp::now();
    let name = now.strftime(NAME).to_string();
    save(&dir.join(&name))?;
    let is_old = |entry: &&std::fs::DirEntry| {
        let time = DateTime::strptime(NAME, entry.file_name().as_encoded_bytes());
        let time = time.and_then(|time| Offset::UTC.to_timestamp(time));
        let age_ms =
            time.ok().and_then(|time| u64::try_from(now.duration_since(time).as_millis()).ok());
        entry.file_name() != *name && age_ms > Some(keep_ms)
    };
    earlier.iter().filter(is_old).try_for_each(|it| std::fs::remove_file(it.path())).map_err(failed)
}
