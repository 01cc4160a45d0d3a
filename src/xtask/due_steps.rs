//! Chooses which of the steps that few commits can break run for this commit.

use crate::shell;
use crate::steps::{SHORTER_SLOW, Step};

/// Each of these steps runs when a path with one of its prefixes has changed, and otherwise in turn.
/// For `slow`, that concerns only its longest tests.
const RARE: [(&str, &[&str]); 4] = [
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
            "src/state/Cargo.toml",
            "src/sync/Cargo.toml",
            "src/tools/etcd_launcher/",
            "src/tools/playground/",
        ],
    ),
    (
        "slow",
        &[
            ".ci/slow",
            ".config/",
            "actors/runtime/",
            "src/backup/",
            "src/core/wal/",
            "src/core/wire/",
            "src/node/",
            "src/state/",
            "src/store/",
            "tests/",
        ],
    ),
];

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
        let why = "its files are unchanged, and it is not its turn";
        if name == SHORTER_SLOW.name {
            println!("{name} leaves out its longest tests: {why}");
            steps.iter_mut().filter(|step| step.name == name).for_each(|it| *it = &SHORTER_SLOW);
        } else {
            println!("{name} is left out: {why}");
            steps.retain(|step| step.name != name);
        }
    }
}

fn left_out(commits: usize, changed: &[&str]) -> Vec<&'static str> {
    let has_changed = |prefix: &&str| changed.iter().any(|path| path.starts_with(prefix));
    let others = RARE.iter().enumerate().filter(|(turn, _)| *turn != commits % RARE.len());
    let unchanged = others.filter(|(_, (_, prefixes))| !prefixes.iter().any(has_changed));
    unchanged.map(|(_, (name, _))| *name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::CI;

    #[test]
    fn a_rare_step_runs_in_its_turn_and_whenever_its_files_change() {
        assert_eq!(left_out(40, &["README.md"]), ["kubernetes", "packages", "slow"]);
        assert_eq!(left_out(41, &["README.md"]), ["bugs", "packages", "slow"]);
        assert_eq!(left_out(42, &[]), ["bugs", "kubernetes", "slow"]);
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
