//! Reads Quorate's environment variables.

use std::collections::BTreeMap;

use super::diagnostics::{ConfigErrors, Problem};
use super::raw_config::{is_read, nearly_a_key};

/// Returns the environment variables that affect the configuration. Other variables are ignored and
/// need not be UTF-8: `watch --exec` passes raw values in them.
///
/// # Errors
/// If a configuration variable is not UTF-8.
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
            Err(_) => {
                problems.push(Problem::new(format!("environment {name}"), "is not UTF-8", None));
            }
        }
    }
    if problems.is_empty() {
        return Ok(ours);
    }
    Err(ConfigErrors { file: "the environment".to_owned(), problems })
}
