//! Users name log targets in `RUST_LOG` and in their queries of JSON logs, so a released one stays.

use std::collections::BTreeSet;

use crate::{all, read};

/// The path of a file's module, which is the target of a line that names none.
fn module_path(file: &str) -> Option<String> {
    let path = file.strip_suffix(".rs")?.trim_end_matches("/mod").trim_end_matches("/lib");
    let path = match path.split_once('/') {
        Some(("src", rest)) if rest.starts_with("cli/") => format!("quorate/{rest}"),
        Some(("src", rest)) => format!("quorate_{rest}"),
        _ => format!("quorate_{path}"),
    };
    Some(path.replace('/', "::"))
}

fn logs_without_a_target(text: &str) -> bool {
    let macros = ["error", "warn", "info", "debug", "trace", "log"];
    macros.iter().any(|name| {
        let start = format!("log::{name}!(");
        text.split(&start).skip(1).any(|call| !call.trim_start().starts_with("target:"))
    })
}

#[test]
fn every_released_log_target_is_still_used() {
    let mut used = BTreeSet::new();
    for (file, text) in all().iter().filter(|(file, _)| !file.starts_with("tests/")) {
        let uses_its_path = logs_without_a_target(text) || text.contains("= module_path!();");
        used.extend(module_path(file).filter(|_| uses_its_path));
        let constants = text.split(": &str = \"").skip(1);
        used.extend(constants.filter_map(|rest| rest.split('"').next()).map(str::to_owned));
    }
    let released = read("tests/released/log-targets.txt");
    let lost: Vec<&str> = released.lines().filter(|target| !used.contains(*target)).collect();
    assert!(lost.is_empty(), "keep these targets, as actors/runtime/log_target.rs does: {lost:?}");
}
