//! Reads the keys of one prefix from a backup, an archive or a snapshot of etcd, without a cluster.

use quorate_backup::verified::Verified;
use quorate_backup::{Source, damaged};
use quorate_protocol::wire::client::KeyValue;
use quorate_state::kv::Record;
use quorate_state::kv::backup::Head;

use crate::cli::args::Common;
use crate::cli::shared::output::{Failed, escape};
use crate::cli::shared::say::say;

/// Verifies the whole file, then passes each entry of the prefix to `found`, in order. Returns the
/// file's head.
pub(crate) fn each_entry(
    common: &Common,
    source: &Source<'_>,
    prefix: &[u8],
    mut found: impl FnMut(KeyValue) -> Result<(), Failed>,
) -> Result<Head, Failed> {
    let (backup, _) = Verified::read(common, source, &std::env::temp_dir(), 0)?;
    let head = &backup.head;
    if !common.quiet && !common.json() {
        let cluster = escape(head.cluster.as_bytes());
        say(format_args!("reading a backup of cluster {cluster} at revision {}", head.revision));
    }
    backup.with_keys(|records: &mut dyn Iterator<Item = Record>| {
        for record in records {
            let entry =
                record.entry().ok_or_else(|| damaged(source.path, "a key cannot be read"))?;
            if entry.key.starts_with(prefix) {
                found(entry)?;
            }
        }
        Ok::<_, Failed>(())
    })?;
    Ok(head.clone())
}
