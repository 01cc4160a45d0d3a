//! Looks flags up in the table, refuses the unsupported ones, and prints it.

use std::sync::LazyLock;

use super::flag_set::{FlagSet, switch};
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
pub(super) enum Support {
    /// The flag is translated, or Quorate always behaves that way.
    Translated,
    /// The flag has no meaning here, and the node logs that it is ignored.
    Ignored,
    /// The node does not start, unless the flag is off or empty.
    Refused,
}

/// A flag's name, what it takes, and how it is supported, with the explanation.
pub(super) type Flag = (&'static str, Value, (Support, &'static str));

pub(super) static FLAGS: LazyLock<Vec<Flag>> = LazyLock::new(|| {
    let each = GROUPS.iter().flat_map(|(support, text, flags)| {
        flags.iter().map(|(name, value)| (*name, *value, (*support, *text)))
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
pub(super) fn check(flag_set: &FlagSet) -> Result<Vec<String>, Error> {
    let mut notes = flag_set.notes.clone();
    let mut refusals = Vec::new();
    for (name, value, (support, why)) in FLAGS.iter().filter(|it| flag_set.text(it.0).is_some()) {
        match support {
            Support::Ignored => notes.push(format!("--{name} is ignored: {why}")),
            Support::Refused if asks_for_it(flag_set, name, *value) => {
                refusals.push(format!("--{name} is refused: {why}"));
            }
            Support::Refused | Support::Translated => {}
        }
    }
    refusals.extend(refused_values(flag_set));
    if refusals.is_empty() { Ok(notes) } else { Err(refused(refusals.join("\n"))) }
}

fn asks_for_it(flag_set: &FlagSet, name: &str, value: Value) -> bool {
    match (name, value) {
        ("proxy", _) => flag_set.text(name) != Some("off"),
        ("peer-client-cert-file" | "peer-client-key-file", _) => {
            flag_set.text(name) != flag_set.text(&name.replace("client-", ""))
        }
        (_, Value::Switch) => flag_set.is_on(name),
        (_, Value::Number) => flag_set.number(name).is_some(),
        (_, Value::Time) => flag_set.duration(name).is_some(),
        (_, Value::Text) => true,
    }
}

/// The flags of which only some values are refused.
fn refused_values(flag_set: &FlagSet) -> Vec<String> {
    let mut refusals = Vec::new();
    if flag_set.number("bcrypt-cost") > Some(10) {
        refusals.push("--bcrypt-cost is refused above 10: passwords are hashed with Argon2id, and with bcrypt at cost 10 so that you can move back to etcd".to_owned());
    }
    for gate in flag_set.list("feature-gates") {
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

impl Support {
    pub(super) fn prefix(self) -> &'static str {
        match self {
            Self::Translated => "",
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
    for (support, why, flags) in GROUPS {
        text.extend(flags.iter().map(|(name, _)| format!("\n  --{name}")));
        text += &format!("\n      {}{why}", support.prefix());
    }
    text
}
