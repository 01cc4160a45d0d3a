//! The command line: its input, output, exit codes and advice.

mod authors;
mod bench;
mod du_and_locks;
mod events;
mod first_mistakes;
mod first_steps;
mod folders;
mod history_and_rollback;
mod inputs;
mod large_deletes;
mod leases;
mod playground;
mod scripting;
mod top;
mod which_cluster;
mod wrong_paths;

/// An export without the times that its keys have left, which differ each time.
pub(crate) fn timeless(export: &str) -> String {
    let line = |line| {
        let mut record: serde_json::Map<_, _> = serde_json::from_str(line).unwrap();
        record.retain(|name, _| !["ttl_ms", "expires_ms"].contains(&name.as_str()));
        format!("{}\n", serde_json::Value::from(record))
    };
    export.lines().map(line).collect()
}
