//! Parses the playground's commands. To add one, extend `Action`, `parse` and `HELP`, and execute
//! it in `execute.rs`.

use std::time::Duration;

use crate::text::waiting;

/// The node that a command applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    /// The node with this id.
    Node(u64),
    /// The current leader.
    Leader,
}

/// A simulated disk fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiskFault {
    Slow,
    Full,
    Fails,
    Nothing,
}

impl DiskFault {
    fn of(word: &str) -> Option<Self> {
        Some(match word {
            "slow" => Self::Slow,
            "full" => Self::Full,
            "fails" => Self::Fails,
            "well" => Self::Nothing,
            _ => return None,
        })
    }

    /// The word that the node reads from its fault file.
    pub(super) fn word(self) -> Option<&'static str> {
        match self {
            Self::Slow => Some("slow"),
            Self::Full => Some("full"),
            Self::Fails => Some("fails"),
            Self::Nothing => None,
        }
    }

    /// Describes the fault. The text follows "n2's disk" in a message.
    pub(super) fn description(self) -> &'static str {
        match self {
            Self::Slow => "takes 200 ms more for each sync",
            Self::Full => "is full: the node takes no writes while it leads",
            Self::Fails => {
                "fails: the node exits rather than acknowledge a write that it cannot store"
            }
            Self::Nothing => "works normally again",
        }
    }
}

/// An action on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeAction {
    Kill,
    Start,
    Restart,
    Pause(Duration),
    Isolate,
    Slow(Duration),
    Disk(DiskFault),
    Wipe,
    Remove,
}

/// A parsed command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    To(Target, NodeAction),
    Cut {
        from: Target,
        to: Target,
        both: bool,
    },
    Heal,
    Add,
    Load(u64),
    Wait(Duration),
    /// Starts all stopped nodes.
    StartAll,
    /// Prints the longest outage since the last `Cost`.
    Cost,
    Status,
    Replay,
    Help,
    Quit,
}

/// The output of `help`.
pub(super) const HELP: &str = "\
kill n2 | leader        kill the node's process, as a crash would
start n2                start the node again; `start` alone starts all stopped nodes
restart n2              kill the node, then start it
pause n2 5s             freeze the node's process for that time
cut n1 n3               block all traffic between the two nodes
cut n1 -> n2            block the traffic from n1 to n2 only
isolate n2 | leader     block all traffic between the node and the others
slow n2 200ms           delay the node's messages by that time
disk n2 slow            set the node's disk to slow, full, fails or well
heal                    repair all network and disk faults
wipe n2                 erase the node's disk; it rejoins as a new member
add                     add a node
remove n3               remove the node
load 500                set the number of writes a second
wait 2s                 in a script: wait before the next command
status                  show each node's role, and the results of the checks
replay                  show the last failover, step by step
quit";

/// The default length of `pause`.
const PAUSE: Duration = Duration::from_secs(5);
/// The longest duration that a command accepts.
const LONGEST: Duration = Duration::from_secs(3_600);

/// Parses a line. Returns `None` for an empty line or a comment.
pub(super) fn parse(line: &str) -> Result<Option<Action>, String> {
    let line = line.split('#').next().unwrap_or_default().to_lowercase().replace("->", " -> ");
    let words: Vec<&str> = line.split_whitespace().collect();
    Ok(Some(match words[..] {
        [] => return Ok(None),
        ["kill", node] => Action::To(target(node)?, NodeAction::Kill),
        ["start", node] => Action::To(target(node)?, NodeAction::Start),
        ["start"] => Action::StartAll,
        ["restart", node] => Action::To(target(node)?, NodeAction::Restart),
        ["pause", node] => Action::To(target(node)?, NodeAction::Pause(PAUSE)),
        ["pause", node, time] => Action::To(target(node)?, NodeAction::Pause(span(time)?)),
        ["cut", from, "->", to] => {
            Action::Cut { from: target(from)?, to: target(to)?, both: false }
        }
        ["cut", from, to] => Action::Cut { from: target(from)?, to: target(to)?, both: true },
        ["isolate", node] => Action::To(target(node)?, NodeAction::Isolate),
        ["slow", node, time] => Action::To(target(node)?, NodeAction::Slow(span(time)?)),
        ["disk", node, word] => Action::To(target(node)?, NodeAction::Disk(fault(word)?)),
        ["wipe", node] => Action::To(target(node)?, NodeAction::Wipe),
        ["add"] => Action::Add,
        ["remove", node] => Action::To(target(node)?, NodeAction::Remove),
        ["heal"] => Action::Heal,
        ["load", rate] => {
            Action::Load(rate.parse().map_err(|_| {
                format!("\"{rate}\" is not a number of writes a second, such as 500")
            })?)
        }
        ["wait", time] => Action::Wait(span(time)?),
        ["status"] => Action::Status,
        ["replay"] => Action::Replay,
        ["help" | "?"] => Action::Help,
        ["quit" | "exit"] => Action::Quit,
        [word, ..] => {
            let known = HELP.lines().find(|known| known.split(' ').next() == Some(word));
            return Err(match known {
                Some(known) => format!("usage: {known}"),
                None => format!("\"{word}\" is not a command: `help` shows all commands"),
            });
        }
    }))
}

fn target(word: &str) -> Result<Target, String> {
    if word == "leader" {
        return Ok(Target::Leader);
    }
    let number = word.strip_prefix('n').unwrap_or(word).parse();
    number.map(Target::Node).map_err(|_| format!("\"{word}\" is not a node: use n2, or leader"))
}

fn fault(word: &str) -> Result<DiskFault, String> {
    let known = DiskFault::of(word);
    known.ok_or_else(|| format!("\"{word}\" is not a disk state: use slow, full, fails or well"))
}

fn span(word: &str) -> Result<Duration, String> {
    let wrong = |why: &str| format!("\"{word}\" is not a time up to an hour: {why}");
    let span = Duration::from_millis(waiting(word).map_err(|why| wrong(&why))?);
    if span <= LONGEST { Ok(span) } else { Err(wrong("use 200ms, or 5s")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_mean_what_the_help_says() {
        let node = Target::Node;
        for (line, action) in [
            ("kill n2", Action::To(node(2), NodeAction::Kill)),
            ("  KILL Leader ", Action::To(Target::Leader, NodeAction::Kill)),
            ("pause 3", Action::To(node(3), NodeAction::Pause(PAUSE))),
            ("pause n3 250ms", Action::To(node(3), NodeAction::Pause(Duration::from_millis(250)))),
            ("cut n1->n2", Action::Cut { from: node(1), to: node(2), both: false }),
            ("cut n1 n3 # both ways", Action::Cut { from: node(1), to: node(3), both: true }),
            ("slow n2 2s", Action::To(node(2), NodeAction::Slow(Duration::from_secs(2)))),
            ("disk n1 fails", Action::To(node(1), NodeAction::Disk(DiskFault::Fails))),
            ("start", Action::StartAll),
            ("load 500", Action::Load(500)),
        ] {
            assert_eq!(parse(line), Ok(Some(action)), "{line}");
        }
        assert_eq!(parse("# nothing"), Ok(None));
    }

    #[test]
    fn a_wrong_word_is_named_with_the_right_form() {
        for (line, part) in [
            ("kil n2", "\"kil\" is not a command"),
            ("kill", "kill n2"),
            ("kill two", "\"two\" is not a node"),
            ("pause n1 99999999999999999999s", "not a time up to an hour"),
            ("wait 5", "5s for seconds, or 5ms"),
            ("load many", "\"many\" is not a number"),
            ("disk n1 broken", "slow, full, fails or well"),
        ] {
            let refused = parse(line).unwrap_err();
            assert!(refused.contains(part), "{line}: {refused}");
        }
    }
}
