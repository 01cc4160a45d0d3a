//! `backup follow`: finds the cluster, and runs an archive's [`Archiver`] until a signal arrives.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use quorate_backup::archive::follow::{Archiver, Complaints, Contact, Host, Nodes, Settings};
use quorate_client::http::because;
use quorate_core::log_feed::StateStamp;
use quorate_protocol::types::StoreId;
use quorate_protocol::wire::client::Status;
use quorate_tools::text::escape;
use serde_json::json;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;

use super::retry_warnings::RetryWarnings;
use super::{encryption_keys, nodes};
use crate::cli::args::{Common, FollowArgs};
use crate::cli::shared::connect::{endpoints, first_answer, http, http_agent};
use crate::cli::shared::output::{Failed, exit, warn};
use crate::cli::shared::stderr::say;

/// Runs until SIGTERM or SIGINT.
pub(super) fn follow(common: &Common, args: &FollowArgs) -> Result<(), Failed> {
    let settings = Settings {
        recipients: encryption_keys::recipients(&args.encrypt.encrypt_to)?,
        within: Duration::from_millis(args.within),
        keep_ms: args.keep,
        new_line: args.new_line,
        unencrypted: args.unencrypted,
    };
    let host =
        Arc::new(Process { json: common.json(), is_quiet: common.quiet, started: Instant::now() });
    // A new archive is not given away: its data would be open to the owner of the place.
    if args.destination.is_dir()
        && let Some(text) = crate::store::ownership::act_as_owner(&args.destination)
    {
        host.warn(&text);
    }
    let archiver = Archiver::new(&args.destination, settings, host)?;
    let stops = stop_flag().map_err(|error| Failed::file("the signal handlers", &error))?;
    let is_temporary = |failed: &Failed| matches!(failed.exit, exit::UNREACHABLE | exit::DISK);
    archiver.run(&stops, || contact(common), is_temporary)
}

struct Process {
    json: bool,
    is_quiet: bool,
    started: Instant,
}

impl Host for Process {
    fn connect(&self) -> Box<dyn Nodes> {
        Box::new(nodes::OverHttp(http_agent()))
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    fn note(&self, text: &str) {
        if self.json {
            say(json!({"follow": {"message": text}}));
        } else if !self.is_quiet {
            say(text);
        }
    }

    fn warn(&self, text: &str) {
        warn(self.json, text);
    }

    fn complaints(&self) -> Box<dyn Complaints> {
        Box::new(RetryWarnings::new(self.json))
    }

    fn escape(&self, name: &str) -> String {
        escape(name.as_bytes())
    }
}

/// Takes the store from the first node that has one.
fn contact(common: &Common) -> Result<Contact, Failed> {
    let status: Status = http::HttpNodes::new(common)?.try_each("/v1/status")?;
    let addresses = addresses(common, &status)?;
    let store = StoreId(status.store);
    let (address, mark) = first_mark(common, &addresses, store)?;
    let archives = status.archives.into_iter().map(|it| (it.id, it.name)).collect();
    Ok(Contact { cluster: status.cluster, store, mark, address, addresses, archives })
}

/// The leader is asked last, because it has the most to do.
fn addresses(common: &Common, status: &Status) -> Result<Vec<String>, Failed> {
    let mut addresses = endpoints(common)?;
    let others = status.members.iter().map(|member| member.client.clone());
    let others: Vec<String> = others.filter(|address| !addresses.contains(address)).collect();
    addresses.sort_by_key(|it| status.leader.as_ref().is_some_and(|leader| leader.address == *it));
    Ok([addresses, others].concat())
}

fn first_mark(
    common: &Common,
    addresses: &[String],
    store: StoreId,
) -> Result<(String, StateStamp), Failed> {
    let patience = Duration::from_millis(common.timeout_ms);
    // The archiver retries by itself, and looks for a signal in between.
    let asked = first_answer(addresses, Duration::ZERO, |address| {
        Ok(match nodes::mark(&http_agent(), address, patience) {
            Ok((found, mark)) if found == store => Ok((address.to_owned(), mark)),
            Ok(_) => Err(because("it has another store")),
            Err(error) => Err(error),
        })
    });
    let text = |reasons| format!("no node provides its log ({reasons})");
    asked?.map_err(|reasons| Failed::new(exit::UNREACHABLE, "unreachable", text(reasons)))
}

/// A flag that the first signal sets. A second signal ends the process, which is safe for the
/// archive.
fn stop_flag() -> std::io::Result<Arc<AtomicBool>> {
    let stops = Arc::new(AtomicBool::new(false));
    for signal in [SIGTERM, SIGINT] {
        flag::register_conditional_shutdown(signal, 128 + signal, Arc::clone(&stops))?;
        flag::register(signal, Arc::clone(&stops))?;
    }
    Ok(stops)
}
