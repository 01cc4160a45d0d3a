//! Explains a history that lacks room: one that is shorter than promised, or would not hold a delete.

use quorate_state::kv::{Limit, NoUndo, Reach, Retention, in_words};

use crate::capacity::{Policy, size_limit};

/// What leaves the history too little room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lack {
    /// An operator has chosen this size.
    Setting(u64),
    Memory(u64),
    Disk,
    /// An operator has chosen this quota.
    Quota(u64),
    /// It has the largest size that it gets by default.
    Size(u64),
}

impl Lack {
    fn of(limit: Limit, history: &Reach, policy: &Policy) -> Self {
        let bound = history.bound.unwrap_or(0);
        let Some(retention) = history.retention else {
            return if policy.has_own_history { Self::Setting(bound) } else { Self::Size(bound) };
        };
        let Retention { recent_bytes, memory_bytes, quota_bytes, .. } = retention;
        // The recorded size follows the wanted one only to within an eighth.
        let is_about = |bytes: u64| recent_bytes >= bytes - bytes / 8;
        match limit {
            Limit::Memory => Self::Memory(memory_bytes),
            Limit::Size if policy.has_own_history => Self::Setting(bound),
            Limit::Size if policy.has_own_quota && is_about(quota_bytes) => {
                Self::Quota(quota_bytes)
            }
            Limit::Size
                if is_about(size_limit(memory_bytes, quota_bytes, history.compacted > 0)) =>
            {
                Self::Size(recent_bytes.max(bound))
            }
            Limit::Size => Self::Disk,
        }
    }

    fn cause(self) -> String {
        match self {
            Self::Setting(bytes) => {
                format!("storage.history_bytes limits it to {}", in_words(bytes))
            }
            Self::Memory(bytes) => format!("it may take only {} of memory", in_words(bytes)),
            Self::Disk => "a member has too little disk space for more".to_owned(),
            Self::Quota(bytes) => format!("storage.quota_bytes limits it to {}", in_words(bytes)),
            Self::Size(bytes) => format!("its size is limited to {}", in_words(bytes)),
        }
    }

    fn remedy(self) -> &'static str {
        match self {
            Self::Setting(_) => "Raise or remove that setting",
            Self::Memory(_) => "Give each node more memory",
            Self::Disk => "Free disk space",
            Self::Quota(_) => "Raise that setting",
            Self::Size(_) => "Set storage.history_bytes to the size that you need",
        }
    }
}

/// The cause and the remedy, if the history has lost changes that are younger than
/// `storage.history_ms`. A history that has only just begun, or that a client has compacted, has not.
#[must_use]
pub fn short_history(history: &Reach, policy: &Policy, unix_ms: u64) -> Option<String> {
    let wanted_ms = history.retention.map_or(policy.recent_ms, |it| it.recent_ms);
    let cut = history.cut.filter(|cut| unix_ms.saturating_sub(cut.unix_ms) < wanted_ms)?;
    let lack = Lack::of(cut.limit, history, policy);
    Some(format!(
        "the history reaches back only {}, not the {} of storage.history_ms, because {}. Earlier \
         changes cannot be read or undone. {}, or write less: `quorate du` shows what fills it",
        time_in_words(history.age_ms(unix_ms)),
        time_in_words(wanted_ms),
        lack.cause(),
        lack.remedy()
    ))
}

/// A time in whole seconds, or from two minutes on in whole minutes.
#[must_use]
pub fn time_in_words(milliseconds: u64) -> String {
    match milliseconds / 1_000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds / 60),
    }
}

/// Why a delete could not be undone, for its user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Irreversible {
    /// The cause.
    pub why: String,
    /// Whether the delete must be forced. It need not be if no delete at all could be undone now, or if
    /// it frees a disk: scripts that clean up must go on working then.
    pub needs_force: bool,
}

impl Irreversible {
    /// Explains the forecast for a store with this history.
    #[must_use]
    pub fn of(no_undo: NoUndo, history: &Reach, policy: &Policy) -> Self {
        let excused = |why: &str| Self { why: why.to_owned(), needs_force: false };
        let lack = match no_undo {
            NoUndo::NoHistory => {
                return excused("the cluster keeps no history (storage.history_bytes is 0)");
            }
            NoUndo::BeginsLater => return excused("the history begins only with the next write"),
            NoUndo::LacksDisk => Lack::Disk,
            NoUndo::Exceeds(limit) => Lack::of(limit, history, policy),
        };
        let why = format!("the keys do not fit in the history, because {}", lack.cause());
        Self { why, needs_force: lack != Lack::Disk }
    }
}

#[cfg(test)]
mod tests {
    use quorate_state::kv::Cut;

    use super::*;

    const GIB: u64 = 1 << 30;
    const DEFAULTS: Policy = Policy {
        has_own_quota: false,
        has_own_history: false,
        recent_ms: 900_000,
        ..Policy::UNLIMITED
    };
    const USUAL: Retention = Retention {
        recent_ms: 900_000,
        recent_bytes: GIB * 3 / 2,
        removal_bytes: GIB,
        memory_bytes: GIB / 4,
        quota_bytes: GIB,
    };

    fn cut_at_0(limit: Limit, retention: Retention) -> Reach {
        Reach {
            oldest_ms: Some(0),
            cut: Some(Cut { unix_ms: 0, limit }),
            bound: Some(64 << 20),
            retention: Some(retention),
            ..Reach::default()
        }
    }

    #[test]
    fn a_history_is_short_only_while_it_lacks_a_change_that_is_still_recent() {
        let history = cut_at_0(Limit::Memory, USUAL);
        let text = short_history(&history, &DEFAULTS, 7_600).unwrap();
        assert!(text.contains("only 7 s, not the 15 min") && text.contains("256 MiB of memory"));
        assert!(short_history(&history, &DEFAULTS, 899_999).is_some());
        assert_eq!(short_history(&history, &DEFAULTS, 900_000), None);
        assert_eq!(short_history(&Reach { cut: None, ..history }, &DEFAULTS, 7_600), None);
    }

    #[test]
    fn each_limit_on_the_size_is_named_with_its_remedy() {
        for (recent_bytes, policy, words) in [
            (GIB * 3 / 2, DEFAULTS, "Set storage.history_bytes"),
            (GIB, DEFAULTS, "Free disk space"),
            (GIB, Policy { has_own_quota: true, ..DEFAULTS }, "storage.quota_bytes limits it"),
            (0, Policy { has_own_history: true, ..DEFAULTS }, "history_bytes limits it to 64 MiB"),
        ] {
            let history = cut_at_0(Limit::Size, Retention { recent_bytes, ..USUAL });
            let text = short_history(&history, &policy, 0).unwrap();
            assert!(text.contains(words), "{text}");
        }
    }

    #[test]
    fn a_delete_needs_no_force_to_free_a_disk_or_without_a_history() {
        let needs_force = |no_undo, retention| {
            Irreversible::of(no_undo, &cut_at_0(Limit::Size, retention), &DEFAULTS).needs_force
        };
        let full_disk = Retention { recent_bytes: 0, removal_bytes: 0, ..USUAL };
        assert!(needs_force(NoUndo::Exceeds(Limit::Memory), USUAL));
        assert!(needs_force(NoUndo::Exceeds(Limit::Size), USUAL));
        assert!(!needs_force(NoUndo::Exceeds(Limit::Size), full_disk));
        assert!(!needs_force(NoUndo::LacksDisk, USUAL));
        assert!(!needs_force(NoUndo::NoHistory, USUAL) && !needs_force(NoUndo::BeginsLater, USUAL));
    }
}
