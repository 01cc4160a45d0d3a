//! Looks flags up in the table, applies its verdicts, and prints it.

use std::sync::LazyLock;

use super::flag_set::{Given, switch};
use super::flag_table::GROUPS;
use super::refused;
use crate::Error;
use crate::text::escape;

/// The kind of value that a flag takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Value {
    Switch,
    Number,
    Time,
    Text,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// The flag is translated, or Quorate always behaves that way.
    Becomes,
    /// The flag has no meaning here, and the node logs that it is ignored.
    Ignored,
    /// The node does not start, unless the flag is off or empty.
    Refused,
}

/// A flag's name, what it takes, and its fate with the explanation.
pub(super) type Flag = (&'static str, Value, (Fate, &'static str));

pub(super) static FLAGS: LazyLock<Vec<Flag>> = LazyLock::new(|| {
    let each = GROUPS.iter().flat_map(|(fate, text, flags)| {
        flags.iter().map(|(name, value)| (*name, *value, (*fate, *text)))
    });
    each.collect()
});

/// The feature gates that only tune etcd, or ask for what Quorate always does.
const HARMLESS_GATES: [&str; 9] = [
    "CompactHashCheck",
    "InitialCorruptCheck",
    "StopGRPCServiceOnDefrag",
    "TxnModeWriteWithSharedBuffer",
    "LeaseCheckpoint",
    "LeaseCheckpointPersist",
    "SetMemberLocalAddr",
    "FastLeaseKeepAlive",
    "PriorityRequest",
];

/// Finds a flag by name. The prefix `experimental-`, which many flags once had, is ignored.
pub(super) fn find(name: &str) -> Option<&'static Flag> {
    let name = name.strip_prefix("experimental-").unwrap_or(name);
    FLAGS.iter().find(|flag| flag.0 == name)
}

/// Returns a note on each flag that is ignored.
///
/// # Errors
/// Names every flag that is refused, with the reason.
pub(super) fn judge(given: &Given) -> Result<Vec<String>, Error> {
    let mut notes = given.notes.clone();
    let mut refusals = Vec::new();
    for (name, value, (fate, why)) in FLAGS.iter().filter(|it| given.text(it.0).is_some()) {
        match fate {
            Fate::Ignored => notes.push(format!("--{name} is ignored: {why}")),
            Fate::Refused if asks_for_it(given, name, *value) => {
                refusals.push(format!("--{name} is refused: {why}"));
            }
            Fate::Refused | Fate::Becomes => {}
        }
    }
    refusals.extend(refused_values(given));
    if refusals.is_empty() { Ok(notes) } else { Err(refused(refusals.join("\n"))) }
}

fn asks_for_it(given: &Given, name: &str, value: Value) -> bool {
    match (name, value) {
        ("proxy", _) => given.text(name) != Some("off"),
        ("peer-client-cert-file" | "peer-client-key-file", _) => {
            given.text(name) != given.text(&name.replace("client-", ""))
        }
        (_, Value::Switch) => given.is_on(name),
        (_, Value::Number) => given.number(name).is_some(),
        (_, Value::Time) => given.duration(name).is_some(),
        (_, Value::Text) => true,
    }
}

/// The flags of which only some values are refused.
fn refused_values(given: &Given) -> Vec<String> {
    let mut refusals = Vec::new();
    if given.number("bcrypt-cost") > Some(10) {
        refusals.push("--bcrypt-cost is refused above 10: passwords are hashed with Argon2id, and with bcrypt at cost 10 so that you can move back to etcd".to_owned());
    }
    for gate in given.list("feature-gates") {
        let (name, value) = gate.split_once('=').unwrap_or((gate, ""));
        let why = match (name.trim(), switch(value.trim())) {
            (_, None) => "write NAME=true or NAME=false",
            (_, Some(false)) => continue,
            (name, _) if HARMLESS_GATES.contains(&name) => continue,
            _ => "Quorate does not know what it turns on",
        };
        refusals.push(format!("--feature-gates {} is refused: {why}", escape(gate.as_bytes())));
    }
    refusals
}

impl Fate {
    pub(super) fn prefix(self) -> &'static str {
        match self {
            Self::Becomes => "",
            Self::Ignored => "ignored: ",
            Self::Refused => "refused: ",
        }
    }
}

/// The help text. Each flag starts a line, because test tools search for flags that way.
pub fn help() -> String {
    let mut text = "Usage: etcd [FLAGS], or quorate etcd [FLAGS]\n\nRuns a node of Quorate with \
                    etcd's flags, its ETCD_* variables or its --config-file.\n"
        .to_owned();
    for (fate, why, flags) in GROUPS {
        text.extend(flags.iter().map(|(name, _)| format!("\n  --{name}")));
        text += &format!("\n      {}{why}", fate.prefix());
    }
    text
}
