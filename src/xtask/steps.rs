//! The steps of CI, a release and the long checks. Each builds what it uses, so it can run alone.

use crate::prerequisites::{self, Need};
use crate::versions;

/// What a step does.
pub(crate) enum Work {
    /// A line for bash, run in the project's root.
    Line(&'static str),
    /// A line that mostly waits for nodes and timers. It runs beside the others.
    Waiting(&'static str),
    /// A line that only computes. It gets the CPU time that the others leave while they wait.
    Beside(&'static str),
    /// A line that has the machine to itself. It starts once all earlier steps have passed, also
    /// those that ran beside others.
    Alone(&'static str),
    Function(fn() -> Result<(), String>),
}

/// The steps of one lane run one after the other, and the lanes run beside each other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lane {
    Main,
    Waiting,
    /// It has the lowest priority.
    Idle,
}

impl Work {
    pub(crate) fn lane(&self) -> Lane {
        match self {
            Self::Line(_) | Self::Alone(_) | Self::Function(_) => Lane::Main,
            Self::Waiting(_) => Lane::Waiting,
            Self::Beside(_) => Lane::Idle,
        }
    }
}

pub(crate) struct Step {
    pub(crate) name: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) needs: &'static [Need],
    pub(crate) work: Work,
}

pub(crate) static CI: [Step; 13] = [
    Step {
        name: "build",
        summary: "the one build that all steps use, and the last release",
        needs: &[prerequisites::C],
        work: Work::Alone(".ci/build"),
    },
    Step {
        name: "lint",
        summary: "rustfmt, clippy, rustdoc, and the linter and types of the web UI",
        needs: &[
            prerequisites::C,
            prerequisites::CLIPPY,
            prerequisites::NODE,
            prerequisites::PAGE_TOOLS,
        ],
        work: Work::Beside(".ci/lint"),
    },
    Step {
        name: "audit",
        summary: "licences, duplicates and sources of the dependencies; the workflows",
        needs: &[prerequisites::MICROMAMBA, prerequisites::AUDIT_TOOLS],
        work: Work::Waiting(
            "PATH=target/audit/bin:$PATH; actionlint; cargo-deny --locked check bans licenses sources",
        ),
    },
    Step {
        name: "book",
        summary: "the manual builds as a book, in target/manual, and its links lead somewhere",
        needs: &[
            prerequisites::NODE,
            prerequisites::PYTHON,
            prerequisites::CLIENT_TOOLS,
            prerequisites::MICROMAMBA,
            prerequisites::BOOK_TOOLS,
        ],
        work: Work::Waiting(".ci/book"),
    },
    Step {
        name: "test",
        summary: "the README's test command",
        needs: &[prerequisites::C],
        work: Work::Line(".ci/timed test cargo test --no-fail-fast"),
    },
    Step {
        name: "slow",
        summary: "the tests that `cargo test` skips: slow ones, and those that need root or a tool",
        needs: &[
            prerequisites::ROOT,
            prerequisites::C,
            prerequisites::NEXTEST,
            prerequisites::NODE,
            prerequisites::PYTHON,
            prerequisites::CLIENT_TOOLS,
            prerequisites::CHROMIUM,
            prerequisites::FIREFOX,
            prerequisites::PROMTOOL,
            prerequisites::PROXIES,
            prerequisites::JAVA,
            prerequisites::ETCD,
            prerequisites::CFSSL,
            prerequisites::SYSTEM_TOOLS,
            prerequisites::MICROMAMBA,
            prerequisites::ARCHIVE_TOOLS,
        ],
        work: Work::Line(".ci/slow"),
    },
    Step {
        name: "simulate",
        summary: "1,000 seeds of the simulator, and the budget of each small simulation",
        needs: &[prerequisites::C],
        work: Work::Beside("cargo run --quiet --bin sim -- --seeds 1000 --twice-every 20"),
    },
    Step {
        name: "bugs",
        summary: "seeds, saved plans and the exhaustive search still find their planted bugs",
        needs: &[prerequisites::C, prerequisites::CLIPPY],
        work: Work::Beside(".ci/bugs"),
    },
    Step {
        name: "clients",
        summary: "linters, types, tests and packages of the Python and JavaScript clients",
        needs: &[
            prerequisites::C,
            prerequisites::NODE,
            prerequisites::PYTHON,
            prerequisites::CLIENT_TOOLS,
        ],
        work: Work::Waiting(".ci/clients"),
    },
    Step {
        name: "go",
        summary: "gofmt, go vet, and the tests and the example of the Go module",
        needs: &[prerequisites::C, prerequisites::ETCD],
        work: Work::Waiting(".ci/go"),
    },
    Step {
        name: "examples",
        summary: "the tutorial, the examples and applications, PostgreSQL under Patroni, the benchmark's plot",
        needs: &[
            prerequisites::C,
            prerequisites::CLIPPY,
            prerequisites::NODE,
            prerequisites::PYTHON,
            prerequisites::CLIENT_TOOLS,
            prerequisites::ETCD,
            prerequisites::PATRONI,
        ],
        work: Work::Waiting(".ci/examples"),
    },
    Step {
        name: "kubernetes",
        summary: "the Helm chart, kubeadm, and a control plane through failovers and a move from etcd",
        needs: &[
            prerequisites::ROOT,
            prerequisites::C,
            prerequisites::NODE,
            prerequisites::PYTHON,
            prerequisites::CLIENT_TOOLS,
            prerequisites::ETCD,
            prerequisites::SYSTEM_TOOLS,
            prerequisites::ENGINE,
            prerequisites::MICROMAMBA,
            prerequisites::KUBERNETES,
        ],
        work: Work::Waiting(".ci/kubernetes"),
    },
    Step {
        name: "packages",
        summary: "the crates, the files of a release and the image, from a debug build: installed and used",
        needs: PACKAGING,
        work: Work::Waiting(".ci/packages"),
    },
];

/// A debug build does without the release's tools.
const PACKAGING: &[Need] = PACKAGING_A_RELEASE.split_last().expect("it is not empty").1;
const PACKAGING_A_RELEASE: &[Need] = &[
    prerequisites::ROOT,
    prerequisites::C,
    prerequisites::NODE,
    prerequisites::PYTHON,
    prerequisites::CLIENT_TOOLS,
    prerequisites::SYSTEM_TOOLS,
    prerequisites::ENGINE,
    prerequisites::MICROMAMBA,
    prerequisites::BOOK_TOOLS,
    prerequisites::RELEASE_TOOLS,
];

static VERSIONS: Step = Step {
    name: "versions",
    summary: "everything is committed, and the packages, the changelog and the tag agree",
    needs: &[],
    work: Work::Function(versions::check),
};

const PRODUCTION: &[Need] =
    &[prerequisites::C, prerequisites::MICROMAMBA, prerequisites::RELEASE_TOOLS];

static INSTRUMENT: Step = Step {
    name: "instrument",
    summary: "a build for x86-64 that counts which code runs",
    needs: PRODUCTION,
    work: Work::Beside("packaging/production/build instrument"),
};

static TRAIN: Step = Step {
    name: "train",
    summary: "that build runs under load, and leaves a profile",
    needs: PRODUCTION,
    // A busy machine would change the load, and with it the profile.
    work: Work::Alone("packaging/production/build train"),
};

static BINARY: Step = Step {
    name: "binary",
    summary: "the profile-guided binary for x86-64, which needs only glibc 2.28",
    needs: PRODUCTION,
    work: Work::Beside("packaging/production/build"),
};

static AFTER_CI: [Step; 3] = [
    Step {
        name: "chart",
        summary: "the Helm chart is installed, upgraded, grown and restored, with real pods under load",
        needs: &[
            prerequisites::ROOT,
            prerequisites::C,
            prerequisites::ETCD,
            prerequisites::SYSTEM_TOOLS,
            prerequisites::ENGINE,
            prerequisites::POD_RUNTIME,
            prerequisites::POD_NETWORK,
            prerequisites::MICROMAMBA,
            prerequisites::KUBERNETES,
            prerequisites::DNS,
        ],
        work: Work::Line(".ci/build; examples/kubernetes/pods/run-chart target/debug/quorate"),
    },
    Step {
        name: "costs",
        summary: "a put, a get and an event take no more instructions than are recorded",
        needs: &[
            prerequisites::C,
            prerequisites::VALGRIND,
            prerequisites::MICROMAMBA,
            prerequisites::RELEASE_TOOLS,
        ],
        work: Work::Alone(".ci/measure dist costs"),
    },
    Step {
        name: "files",
        summary: "the packages of the server and the clients, and their checksums, in target/files",
        needs: PACKAGING_A_RELEASE,
        work: Work::Alone("packaging/build dist target/files; packaging/test dist target/files"),
    },
];

/// The steps of a release, in their order.
///
/// Each of its two optimized builds ends with a long link on one core. So the first runs beside CI,
/// and the second beside `chart`, in the CPU time that those leave while they wait.
pub(crate) fn of_release() -> Vec<&'static Step> {
    let steps = [&VERSIONS].into_iter().chain(&CI);
    steps.chain([&INSTRUMENT, &TRAIN, &BINARY]).chain(&AFTER_CI).collect()
}

/// The checks that take too long for a release.
pub(crate) static LONG_CHECKS: [Step; 8] = [
    Step {
        name: "macos",
        summary: "the Rust code and its tests pass the type check for macOS",
        needs: &[prerequisites::C, prerequisites::MACOS_TARGET],
        work: Work::Alone(".ci/macos"),
    },
    Step {
        name: "pods",
        summary: "a kubeadm cluster moves from etcd, is restored and upgraded, and its pods keep running",
        needs: &[
            prerequisites::ROOT,
            prerequisites::C,
            prerequisites::ETCD,
            prerequisites::SYSTEM_TOOLS,
            prerequisites::ENGINE,
            prerequisites::POD_RUNTIME,
            prerequisites::MICROMAMBA,
            prerequisites::KUBERNETES,
        ],
        work: Work::Alone("cargo build --quiet; examples/kubernetes/pods/run target/debug/quorate"),
    },
    Step {
        name: "memory",
        summary: "under a cgroup's limit, resident memory follows the data with both allocators",
        needs: &[
            prerequisites::C,
            prerequisites::ROOT,
            prerequisites::MICROMAMBA,
            prerequisites::RELEASE_TOOLS,
        ],
        work: Work::Alone(
            ".ci/measure dist drift; .ci/measure release drift; .ci/measure dist mixed",
        ),
    },
    Step {
        name: "search",
        summary: "no drawn call costs a node far more than its charge, in two sweeps of all calls",
        needs: &[prerequisites::C],
        work: Work::Alone(
            "QUORATE_SEED=${QUORATE_SEED:-$(date +%s)} QUORATE_SWEEPS=2 \
             cargo test --test search -- --ignored --nocapture",
        ),
    },
    Step {
        name: "coverage",
        summary: "4,000 seeds of the simulator reach every situation that it counts",
        needs: &[prerequisites::C],
        // Only a debug build checks for overflows.
        work: Work::Alone("cargo run --quiet --bin sim -- --seeds 4000 --twice-every 20"),
    },
    Step {
        name: "actors",
        summary: "the tests of order and the torture find each bug that is planted in the actors",
        needs: &[prerequisites::C],
        work: Work::Alone(".ci/actor-bugs"),
    },
    Step {
        name: "hunt",
        summary: "every planted bug is found again, and recorded with this commit",
        needs: &[prerequisites::C],
        work: Work::Alone("cargo run --quiet --bin sim -- --record all"),
    },
    Step {
        name: "arm64",
        summary: "the archive for Linux on arm64, through failovers and on released data, in an emulator",
        needs: &[
            prerequisites::ROOT,
            prerequisites::C,
            prerequisites::NEXTEST,
            prerequisites::PYTHON,
            prerequisites::MICROMAMBA,
            prerequisites::BOOK_TOOLS,
            prerequisites::ARM64_TARGET,
            prerequisites::RELEASE_TOOLS,
            prerequisites::ARM64_TOOLS,
            prerequisites::OWN_BINFMT,
        ],
        work: Work::Alone("packaging/arm64/build target/files; packaging/arm64/test target/files"),
    },
];

/// The steps with these names, in their usual order. No name means all.
pub(crate) fn choose(all: &[&'static Step], names: &[&str]) -> Result<Vec<&'static Step>, String> {
    let known: Vec<&str> = all.iter().map(|step| step.name).collect();
    if let Some(other) = names.iter().find(|name| !known.contains(name)) {
        return Err(format!("{other:?} is not a step. The steps are: {}", known.join(", ")));
    }
    Ok(all.iter().copied().filter(|step| names.is_empty() || names.contains(&step.name)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(wishes: &[&str]) -> Result<Vec<&'static str>, String> {
        let chosen = choose(&CI.iter().collect::<Vec<_>>(), wishes)?;
        Ok(chosen.iter().map(|step| step.name).collect())
    }

    #[test]
    fn steps_keep_their_order_and_a_misspelt_one_is_refused() {
        assert_eq!(names(&["go", "lint"]).unwrap(), ["lint", "go"]);
        assert_eq!(names(&[]).unwrap().len(), CI.len());
        assert!(names(&["lint", "tests"]).unwrap_err().starts_with("\"tests\" is not a step"));
    }

    #[test]
    fn ci_runs_the_test_command_of_the_readme() {
        let step = CI.iter().find(|step| step.name == "test").unwrap();
        let Work::Line(line) = step.work else { panic!("it is a line") };
        let prompts =
            include_str!("../../README.md").lines().filter_map(|it| it.strip_prefix("$ "));
        let mut commands = prompts.map(|it| it.split(" #").next().unwrap().trim());
        let command = commands.find(|it| it.starts_with("cargo test")).unwrap();
        assert_eq!(line, format!(".ci/timed test {command} --no-fail-fast"));
    }

    #[test]
    fn the_readme_of_this_crate_lists_every_step() {
        let page = include_str!("README.md");
        for step in of_release().into_iter().chain(&LONG_CHECKS) {
            assert!(page.contains(&format!("| `{}` |", step.name)), "{}", step.name);
        }
    }

    #[test]
    fn a_release_has_all_of_ci_and_no_long_check() {
        let is_in_release = |step: &Step| of_release().iter().any(|it| it.name == step.name);
        assert!(CI.iter().all(is_in_release));
        assert!(!LONG_CHECKS.iter().any(is_in_release));
    }

    #[test]
    fn the_scheduled_workflow_runs_every_long_check() {
        let names: Vec<&str> = LONG_CHECKS.iter().map(|step| step.name).collect();
        let workflow = include_str!("../../.github/workflows/long-checks.yml");
        assert!(workflow.contains(&format!("step: [{}]", names.join(", "))));
    }
}
