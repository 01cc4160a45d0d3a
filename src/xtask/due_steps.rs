//! Chooses which of the steps that few commits can break run for this commit.

use crate::shell;
use crate::steps::{SLOW_IN_TURNS, Step};

/// Each of these steps runs when a path with one of its prefixes has changed, and otherwise in turn.
const RARE: [(&str, &[&str]); 3] = [
    ("bugs", &[".ci/bugs", "docs/design/reliability.json", "src/sim/"]),
    (
        "kubernetes",
        &[
            ".ci/kubernetes",
            "docs/operate/jwt.md",
            "examples/kubernetes/",
            "packaging/container/",
            "packaging/kubernetes/",
            "src/backup/",
            "src/cli/cluster/",
            "src/cli/repair/",
            "src/etcd/",
            "src/server/etcd/",
            "src/tools/",
        ],
    ),
    (
        "packages",
        &[
            ".cargo/",
            ".ci/packages",
            "Cargo.lock",
            "Cargo.toml",
            "build.rs",
            "config.toml",
            "packaging/",
            "src/cli/cluster/",
            "src/cli/malloc_conf.c",
            "src/client/Cargo.toml",
            "src/main.rs",
            "src/net/Cargo.toml",
            "src/protocol/Cargo.toml",
            "src/sync/Cargo.toml",
            "src/tools/etcd_launcher/",
            "src/tools/playground/",
        ],
    ),
];
/// Each turn also has a group of the longest tests, in `.ci/slow`. The last turn has only that.
const TURNS: usize = RARE.len() + 1;

/// Prints the number of commits, and then the changed paths, also uncommitted ones.
const HISTORY: &str = "git rev-list --count HEAD; \
                       git diff --name-only --no-renames \"${QUORATE_CI_BASE:-HEAD~}\" --; \
                       git ls-files --others --exclude-standard";

/// Removes the steps that are not due, and says so. If git cannot name the changes, all are due.
pub(crate) fn keep_due(steps: &mut Vec<&Step>) {
    let history = shell::output(HISTORY).unwrap_or_default();
    let mut lines = history.lines();
    let Some(commits) = lines.next().and_then(|count| count.parse().ok()) else { return };
    for name in left_out(commits, &lines.collect::<Vec<_>>()) {
        println!("{name} is left out: its files are unchanged, and it is not its turn");
        steps.retain(|step| step.name != name);
    }
    steps.iter_mut().filter(|it| it.name == SLOW_IN_TURNS.name).for_each(|it| *it = &SLOW_IN_TURNS);
}

fn left_out(commits: usize, changed: &[&str]) -> Vec<&'static str> {
    let has_changed = |prefix: &&str| changed.iter().any(|path| path.starts_with(prefix));
    let others = RARE.iter().enumerate().filter(|(turn, _)| *turn != commits % TURNS);
    let unchanged = others.filter(|(_, (_, prefixes))| !prefixes.iter().any(has_changed));
    unchanged.map(|(_, (name, _))| *name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::CI;

    #[test]
    fn a_rare_step_runs_in_its_turn_and_whenever_its_files_change() {
        assert_eq!(left_out(40, &["README.md"]), ["kubernetes", "packages"]);
        assert_eq!(left_out(41, &["README.md"]), ["bugs", "packages"]);
        assert_eq!(left_out(42, &[]), ["bugs", "kubernetes"]);
        assert_eq!(left_out(43, &["README.md", "src/sim/lib.rs"]), ["kubernetes", "packages"]);
        assert_eq!(left_out(40, &["packaging/container/test", "src/store/lib.rs"]), [""; 0]);
    }

    #[test]
    fn every_rare_step_and_each_of_its_paths_exists() {
        for (name, prefixes) in RARE {
            assert!(CI.iter().any(|step| step.name == name), "{name}");
            for prefix in prefixes {
                assert!(shell::root().join(prefix).exists(), "{name}: {prefix}");
            }
        }
    }
}
