//! `export` over plain HTTP, for nodes behind a proxy that does not forward websockets.

use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use ureq::Agent;
use ureq::http::Uri;

use super::print_entry;
use crate::cli::access;
use crate::cli::args::Common;
use crate::cli::connect::refusal::{plain, refused};
use crate::cli::connect::sieve::Sieve;
use crate::cli::connect::{http_agent, shows_token};
use crate::cli::output::{Failed, exit, is_read, warn};

/// The most requests in a chain of redirects, which grows while leaders change.
const MOST_HOPS: usize = 5;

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
}

/// Prints the keys of a prefix. Fails with `unreachable` if HTTP does not work either.
pub(super) fn export(common: &Common, prefix: &[u8], unreachable: Failed) -> Result<(), Failed> {
    let timeout = Duration::from_millis(common.timeout_ms);
    let mut nodes = Nodes { agent: http_agent(), sieve: Sieve::new(common)?, timeout };
    let query = format!("/v1/kv?limit=1000&prefix={}", percent(prefix));
    let mut page = match nodes.try_each(&query) {
        Err(failed) if failed.exit == exit::UNREACHABLE => return Err(unreachable),
        page => page?,
    };
    let first = page.revision;
    loop {
        for entry in &page.entries {
            print_entry(&decode(&entry.key_base64)?, &decode(&entry.value_base64)?)?;
        }
        let Some(last) = page.entries.last().filter(|_| page.more && is_read()) else { break };
        page = nodes.retry(&format!("{query}&after={}", percent(&decode(&last.key_base64)?)))?;
    }
    if page.revision != first {
        let text = format!(
            "the store was written meanwhile: the pages are of revisions {first} to {}",
            page.revision
        );
        warn(common.json(), &text);
    }
    Ok(())
}

struct Nodes {
    agent: Agent,
    sieve: Sieve,
    timeout: Duration,
}

impl Nodes {
    fn retry(&mut self, query: &str) -> Result<Page, Failed> {
        let started = Instant::now();
        loop {
            match self.try_each(query) {
                Err(it) if it.exit == exit::UNREACHABLE && started.elapsed() < self.timeout => {
                    std::thread::sleep(Duration::from_millis(50));
                }
                page => return page,
            }
        }
    }

    fn try_each(&mut self, query: &str) -> Result<Page, Failed> {
        let mut last = String::new();
        let mut refusal = None;
        for endpoint in self.sieve.endpoints.clone() {
            let url = format!("{}://{endpoint}{query}", access::scheme(&endpoint));
            last = match self.follow(url)?.map(|body| serde_json::from_slice(&body)) {
                Ok(Ok(page)) => return Ok(page),
                Ok(Err(error)) => format!("{endpoint}: {error}"),
                Err(error) => {
                    // Such a node does not name its cluster, so the others are asked too.
                    refusal = refusal.or_else(|| refused(&error));
                    format!("{endpoint}: {}", plain(&error))
                }
            };
        }
        let text = format!("no node answers: {last}. Nothing more was read");
        Err(refusal.unwrap_or_else(|| Failed::new(exit::UNREACHABLE, "unreachable", text)))
    }

    /// Follows redirects to the leader, and returns the body. If ureq followed them, it would drop
    /// the token. The outer error ends the command.
    fn follow(&mut self, mut url: String) -> Result<Result<Vec<u8>, ureq::Error>, Failed> {
        for _ in 0..MOST_HOPS {
            let uri = url.parse::<Uri>().unwrap_or_default();
            let address = uri.authority().map_or("", |authority| authority.as_str());
            if let Err(reason) = self.sieve.ask_and_admit(address)? {
                return Ok(Err(ureq::Error::Other(reason.into())));
            }
            let request = shows_token(self.agent.get(&url)).config().max_redirects(0);
            let mut answer = match request.timeout_global(Some(self.timeout)).build().call() {
                Ok(answer) => answer,
                Err(error) => return Ok(Err(error)),
            };
            let leader = answer.headers().get("location").and_then(|url| url.to_str().ok());
            match leader.filter(|_| answer.status().is_redirection()) {
                Some(leader) => url = leader.to_owned(),
                None => return Ok(answer.body_mut().with_config().limit(1 << 30).read_to_vec()),
            }
        }
        Ok(Err(ureq::Error::TooManyRedirects))
    }
}

fn decode(text: &str) -> Result<Vec<u8>, Failed> {
    let decoded = STANDARD.decode(text);
    decoded.map_err(|error| Failed::new(exit::INTERNAL, "internal", error.to_string()))
}

fn percent(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("%{byte:02X}")).collect()
}
