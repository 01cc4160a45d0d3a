//! Reads the keys of one prefix from a backup, an archive or a snapshot of etcd, without a cluster.

use quorate_backup::verified_source::Verified;
use quorate_backup::{BackupInput, damaged};
use quorate_protocol::wire::client::KeyValue;
use quorate_state::kv::Record;
use quorate_state::kv::backup::Head;

use crate::Frontend;
use crate::text::escape;

/// Verifies the whole file, then passes each entry of the prefix to `found`, in order, with the
/// milliseconds that its lease had left. Returns the file's head.
///
/// # Errors
/// If the file cannot be read, or `found` fails.
pub fn each_entry<E: From<quorate_backup::Error>>(
    frontend: &dyn Frontend,
    source: &BackupInput<'_>,
    prefix: &[u8],
    mut found: impl FnMut(KeyValue, Option<u64>) -> Result<(), E>,
) -> Result<Head, E> {
    let (backup, outline) = Verified::read(frontend, source, &std::env::temp_dir(), 0)?;
    let head = &backup.head;

    let cluster = escape(head.cluster.as_bytes());
    frontend.note(&format!("reading a backup of cluster {cluster} at revision {}", head.revision));
    backup.with_keys(|records: &mut dyn Iterator<Item = Record>| {
        for record in records {
            let entry =
                record.entry().ok_or_else(|| damaged(source.path, "a key cannot be read"))?;
            if entry.key.starts_with(prefix) {
                let left_ms = (entry.lease != 0).then(|| outline.time_left_ms(entry.lease));
                found(entry, left_ms)?;
            }
        }
        Ok::<_, E>(())
    })?;
    Ok(head.clone())
}
