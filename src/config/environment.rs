//! The environment, as far as it is ours.

use std::collections::BTreeMap;

use super::read::{is_read, nearly_a_key};
use super::report::{ConfigErrors, Problem};

/// The variables that a configuration is read from. What others hold is nobody's business here, and
/// need not be text: `watch --exec` hands on values as they are.
///
/// # Errors
/// Where one of ours is not UTF-8.
pub fn environment() -> Result<BTreeMap<String, String>, ConfigErrors> {
    let mut ours = BTreeMap::new();
    let mut problems = Vec::new();
    for (name, value) in std::env::vars_os() {
        let name = name.to_string_lossy().into_owned();
        let is_ours = name.starts_with("QUORATE__") || name.starts_with("QUORATE_NODE_");
        if !is_ours && nearly_a_key(&name).is_none() {
            continue;
        }
        match value.into_string() {
            Ok(value) => drop(ours.insert(name, value)),
            Err(_) if !is_read(&name) => {}
            Err(_) => problems.push(Problem {
                warning: false,
                offset: usize::MAX,
                place: format!("environment {name}"),
                what: "is not UTF-8".to_owned(),
                excerpt: None,
                help: None,
            }),
        }
    }
    if problems.is_empty() {
        return Ok(ours);
    }
    Err(ConfigErrors { file: "the environment".to_owned(), problems })
}
