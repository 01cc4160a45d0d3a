//! `export` over plain HTTP, for nodes behind a proxy that does not forward websockets.

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::Lines;
use crate::cli::args::Common;
use crate::cli::shared::connect::http::{HttpNodes, decode, percent};
use crate::cli::shared::output::{Failed, exit, is_read};
use crate::cli::shared::records::Expiry;

#[derive(Deserialize)]
struct Page {
    entries: Vec<Entry>,
    more: bool,
    revision: u64,
}

#[derive(Deserialize)]
struct Entry {
    key_base64: String,
    value_base64: String,
    lease: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct TimeLeft {
    left_ms: Option<u64>,
}

/// Prints the keys of a prefix. Fails with `unreachable` if HTTP does not work either.
pub(super) fn export(
    common: &Common,
    prefix: &[u8],
    revision: u64,
    lines: &mut Lines,
    unreachable: Failed,
) -> Result<(), Failed> {
    let mut nodes = HttpNodes::new(common)?;
    let at = if revision == 0 { String::new() } else { format!("&revision={revision}") };
    let query = format!("/v1/kv?limit=1000&prefix={}", percent(prefix));
    let mut page: Page = match nodes.retry_refusals(&format!("{query}{at}")) {
        Err(failed) if failed.exit == exit::UNREACHABLE => return Err(unreachable),
        page => page?,
    };
    let revision = if revision == 0 { page.revision } else { revision };
    let query = format!("{query}&revision={revision}");
    loop {
        for entry in &page.entries {
            let key = decode(&entry.key_base64)?;
            let expiry = entry.lease.map(|_| expiry(&mut nodes, &key)).transpose()?;
            lines.print(&key, &decode(&entry.value_base64)?, expiry.unwrap_or_default())?;
        }
        let Some(last) = page.entries.last().filter(|_| page.more && is_read()) else { break };
        page = nodes.retry(&format!("{query}&after={}", percent(&decode(&last.key_base64)?)))?;
    }
    Ok(())
}

/// Like [`super::expiry`].
fn expiry(nodes: &mut HttpNodes, key: &[u8]) -> Result<Expiry, Failed> {
    let found: Option<TimeLeft> = nodes.find(&format!("/v1/kv/{}?op=ttl", percent(key)))?;
    Ok(Expiry::after(found.and_then(|it| it.left_ms).unwrap_or(0)))
}
