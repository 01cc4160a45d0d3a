//! `lock --list` without a name: all locks and elections, those that are held longest first.

use quorate_tools::text::escape;
use serde_json::Value;

use crate::cli::args::Common;
use crate::cli::locks::holders::{Holders, address, text};
use crate::cli::shared::connect::http::{HttpNodes, decode};
use crate::cli::shared::output::{Failed, print_line, print_list, warn, warn_if_limited};
use crate::cli::shared::report_pages::joined;
use crate::cli::shared::stderr::say;
use crate::cli::shared::table::Table;
use crate::cli::shared::wall_clock::span;

pub(super) fn list(common: &Common) -> Result<(), Failed> {
    let mut nodes = HttpNodes::new(common)?;
    let mut answer =
        joined("/v1/locks?limit=10000", "locks", usize::MAX, |page| nodes.retry(page))?;
    let is_limited = warn_if_limited(common, &answer);
    let holders = Holders::of(common, 0);
    for lock in answer["locks"].as_array_mut().into_iter().flatten() {
        let add = |place: &mut Value| {
            place["from"] = holders.get(&text(&place["lease"])).map(address).into();
        };
        add(&mut lock["holder"]);
        for list in ["other_holders", "waiters"] {
            lock[list].as_array_mut().into_iter().flatten().for_each(add);
        }
    }
    let locks = answer["locks"].as_array().map_or(&[][..], Vec::as_slice);
    if let Some(omitted @ 1..) = answer["omitted"].as_u64() {
        warn(common.json(), &format!("{omitted} newer locks are not listed"));
    }
    if common.json() {
        return print_list(common, "locks", locks, Value::clone, Value::to_string);
    }
    if locks.is_empty() {
        let among = if is_limited { " among your keys" } else { "" };
        say(format_args!("no lock or election is held{among}"));
        return Ok(());
    }
    let mut table = Table::new(["NAME", "KIND", "STATE", "FOR", "HOLDER", "BY", "LEASE", "FROM"]);
    for lock in locks {
        let others = lock["other_holders"].as_array().into_iter().flatten();
        let holders: Vec<_> = [&lock["holder"]].into_iter().chain(others).collect();
        let waiters: Vec<_> = lock["waiters"].as_array().into_iter().flatten().collect();
        for (listed, all, verb) in [(holders, "holding", "hold"), (waiters, "waiting", "wait")] {
            for place in &listed {
                table.add_row(row(lock, place, &format!("{verb}s"))?);
            }
            let more = lock[all].as_u64().unwrap_or(0).saturating_sub(listed.len() as u64);
            if more > 0 {
                let name = bytes(&lock["name_base64"])?;
                table.add_row([name, text(&lock["kind"]), format!("{more} more {verb}")]);
            }
        }
    }
    print_line(table)
}

fn row(lock: &Value, place: &Value, state: &str) -> Result<[String; 8], Failed> {
    let about = if place["is_exact"] == true { "" } else { "about " };
    let time =
        place["for_ms"].as_u64().map_or("unknown".to_owned(), |ms| format!("{about}{}", span(ms)));
    Ok([
        bytes(&lock["name_base64"])?,
        text(&lock["kind"]),
        state.to_owned(),
        time,
        bytes(&place["value_base64"])?,
        text(&place["by"]),
        format!("{} ({})", text(&place["lease"]), text(&place["lease_hex"])),
        text(&place["from"]),
    ])
}

fn bytes(base64: &Value) -> Result<String, Failed> {
    Ok(escape(&decode(base64.as_str().unwrap_or_default())?))
}
