//! What somebody types to break the playground, or to mend it.

use std::time::Duration;

use crate::cli::say::say;
use crate::cli::words::waiting;

/// A node, by its number or by what it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Who {
    /// That one.
    Node(u64),
    /// Whoever leads.
    Leader,
}

/// What may be wrong with a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    Slow,
    Full,
    Fails,
    Nothing,
}

impl Trouble {
    fn of(word: &str) -> Option<Self> {
        Some(match word {
            "slow" => Self::Slow,
            "full" => Self::Full,
            "fails" => Self::Fails,
            "well" => Self::Nothing,
            _ => return None,
        })
    }

    /// As the node reads it.
    pub(super) fn word(self) -> Option<&'static str> {
        match self {
            Self::Slow => Some("slow"),
            Self::Full => Some("full"),
            Self::Fails => Some("fails"),
            Self::Nothing => None,
        }
    }

    /// What that means, behind the name of the disk.
    pub(super) fn told(self) -> &'static str {
        match self {
            Self::Slow => "takes 200 ms more for each sync",
            Self::Full => "is full: the node takes no writes while it leads",
            Self::Fails => "fails: the node ends, rather than promise what it cannot keep",
            Self::Nothing => "is well again",
        }
    }
}

/// What is done to one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    Kill,
    Start,
    Restart,
    Pause(Duration),
    Isolate,
    Slow(Duration),
    Disk(Trouble),
    Wipe,
    Remove,
}

/// What is to happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deed {
    To(Who, Harm),
    Cut {
        from: Who,
        to: Who,
        both: bool,
    },
    Heal,
    Add,
    Load(u64),
    Wait(Duration),
    /// Starts whoever does not run.
    StartAll,
    /// Tells the last outage.
    Cost,
    Status,
    Replay,
    Help,
    Quit,
}

/// All there is to say, for who asks.
pub(super) const HELP: &str = "\
kill n2 | leader        end its process, as a crash does
start n2                start it again; `start` alone: all that do not run
restart n2              both
pause n2 5s             its process stands still for so long
cut n1 n3               nothing goes between them
cut n1 -> n2            nothing goes from n1 to n2
isolate n2 | leader     nothing goes between it and the others
slow n2 200ms           what it says takes so long
disk n2 slow            its disk is slow, full or fails; well again
heal                    all of that ends
wipe n2                 it loses its disk, and joins as a new member
add                     one more node
remove n3               one less
load 500                so many writes a second
wait 2s                 nothing happens for so long: for scripts
status                  who leads, and what was proven
replay                  the last failover, step by step
quit";

/// A pause without a length.
const PAUSE: Duration = Duration::from_secs(5);
/// Nothing takes longer.
const LONGEST: Duration = Duration::from_secs(3_600);

/// What a line means; nothing for an empty one and for a comment.
pub(super) fn parse(line: &str) -> Result<Option<Deed>, String> {
    let line = line.split('#').next().unwrap_or_default().to_lowercase().replace("->", " -> ");
    let words: Vec<&str> = line.split_whitespace().collect();
    Ok(Some(match words[..] {
        [] => return Ok(None),
        ["kill", node] => Deed::To(who(node)?, Harm::Kill),
        ["start", node] => Deed::To(who(node)?, Harm::Start),
        ["start"] => Deed::StartAll,
        ["restart", node] => Deed::To(who(node)?, Harm::Restart),
        ["pause", node] => Deed::To(who(node)?, Harm::Pause(PAUSE)),
        ["pause", node, time] => Deed::To(who(node)?, Harm::Pause(span(time)?)),
        ["cut", from, "->", to] => Deed::Cut { from: who(from)?, to: who(to)?, both: false },
        ["cut", from, to] => Deed::Cut { from: who(from)?, to: who(to)?, both: true },
        ["isolate", node] => Deed::To(who(node)?, Harm::Isolate),
        ["slow", node, time] => Deed::To(who(node)?, Harm::Slow(span(time)?)),
        ["disk", node, word] => Deed::To(who(node)?, Harm::Disk(trouble(word)?)),
        ["wipe", node] => Deed::To(who(node)?, Harm::Wipe),
        ["add"] => Deed::Add,
        ["remove", node] => Deed::To(who(node)?, Harm::Remove),
        ["heal"] => Deed::Heal,
        ["load", rate] => Deed::Load(
            rate.parse()
                .map_err(|_| format!("\"{rate}\" is no number of writes a second, such as 500"))?,
        ),
        ["wait", time] => Deed::Wait(span(time)?),
        ["status"] => Deed::Status,
        ["replay"] => Deed::Replay,
        ["help" | "?"] => Deed::Help,
        ["quit" | "exit"] => Deed::Quit,
        [word, ..] => {
            let known = HELP.lines().find(|known| known.split(' ').next() == Some(word));
            return Err(match known {
                Some(known) => format!("it goes so: {known}"),
                None => format!("\"{word}\" is not known here: `help` shows all words"),
            });
        }
    }))
}

fn who(word: &str) -> Result<Who, String> {
    if word == "leader" {
        return Ok(Who::Leader);
    }
    let number = word.strip_prefix('n').unwrap_or(word).parse();
    number.map(Who::Node).map_err(|_| format!("\"{word}\" is no node: say n2, or leader"))
}

fn trouble(word: &str) -> Result<Trouble, String> {
    let known = Trouble::of(word);
    known.ok_or_else(|| format!("a disk is not \"{word}\": say slow, full, fails or well"))
}

/// A time as all commands take it, except that a bare number is seconds.
fn span(word: &str) -> Result<Duration, String> {
    let millis = match word.parse::<u64>() {
        Ok(0) | Err(_) => waiting(word).ok(),
        Ok(seconds) => {
            say(format_args!("quorate: {word} is read as {word} s: write {word}s, or {word}ms"));
            seconds.checked_mul(1_000)
        }
    };
    let span = millis.map(Duration::from_millis).filter(|span| *span <= LONGEST);
    span.ok_or_else(|| format!("\"{word}\" is no time up to an hour: say 200ms, or 5s"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_mean_what_the_help_says() {
        let node = Who::Node;
        for (line, deed) in [
            ("kill n2", Deed::To(node(2), Harm::Kill)),
            ("  KILL Leader ", Deed::To(Who::Leader, Harm::Kill)),
            ("pause 3", Deed::To(node(3), Harm::Pause(PAUSE))),
            ("pause n3 250ms", Deed::To(node(3), Harm::Pause(Duration::from_millis(250)))),
            ("cut n1->n2", Deed::Cut { from: node(1), to: node(2), both: false }),
            ("cut n1 n3 # both ways", Deed::Cut { from: node(1), to: node(3), both: true }),
            ("slow n2 2s", Deed::To(node(2), Harm::Slow(Duration::from_secs(2)))),
            ("disk n1 fails", Deed::To(node(1), Harm::Disk(Trouble::Fails))),
            ("start", Deed::StartAll),
            ("load 500", Deed::Load(500)),
        ] {
            assert_eq!(parse(line), Ok(Some(deed)), "{line}");
        }
        assert_eq!(parse("# nothing"), Ok(None));
    }

    #[test]
    fn a_wrong_word_is_named_with_the_right_form() {
        for (line, part) in [
            ("kil n2", "\"kil\" is not known"),
            ("kill", "kill n2"),
            ("kill two", "\"two\" is no node"),
            ("pause n1 99999999999999999999s", "no time up to an hour"),
            ("load many", "\"many\" is no number"),
            ("disk n1 broken", "slow, full, fails or well"),
        ] {
            let refused = parse(line).unwrap_err();
            assert!(refused.contains(part), "{line}: {refused}");
        }
    }
}
