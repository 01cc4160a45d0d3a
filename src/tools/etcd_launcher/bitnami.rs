//! The variables that the scripts of Bitnami's image read before they start etcd.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_actors::settings::RootPassword;
use quorate_net::text;

use super::flag_set::{FlagSet, environment};
use super::refused;
use crate::Error;

/// More than any password has.
const FILE_BYTES: u64 = 4_096;

fn is_yes(word: &str) -> bool {
    ["1", "yes", "true"].iter().any(|yes| word.eq_ignore_ascii_case(yes))
}

/// Present if the variables ask for logins. The password may then be empty, because the scripts remove
/// it once they have enabled logins.
///
/// # Errors
/// If a variable or the password's file cannot be read.
pub fn root_password() -> Result<Option<RootPassword>, Error> {
    let mut env = environment()?;
    if let Some(file) = env.get("ETCD_ROOT_PASSWORD_FILE") {
        // The message leaves out the path, which may be the password by mistake.
        let text = text::read_file(file, FILE_BYTES)
            .map_err(|why| refused(format!("cannot read ETCD_ROOT_PASSWORD_FILE: {why}")))?;
        return Ok(Some(RootPassword(text.trim_end_matches(['\r', '\n']).to_owned())));
    }
    let is_required = match std::env::var_os("ALLOW_NONE_AUTHENTICATION") {
        Some(word) => !is_yes(&word.to_string_lossy()),
        None => std::env::var_os("ETCD_ROOT_PASSWORD").is_some(),
    };
    Ok(env.remove("ETCD_ROOT_PASSWORD").or(is_required.then(String::new)).map(RootPassword))
}

/// Finds the data where the scripts keep it, and refuses to start empty where they would restore.
pub(super) fn find_data(
    flag_set: &mut FlagSet,
    env: &BTreeMap<String, String>,
) -> Result<(), Error> {
    // Without the address the start is refused later: the scripts' default is open to every host.
    if flag_set.text("data-dir").is_none()
        && flag_set.text("listen-client-urls").is_some()
        && Path::new("/bitnami/etcd").is_dir()
    {
        flag_set.set("data-dir", "/bitnami/etcd/data")?;
    }
    let has_data = |dir| std::fs::read_dir(dir).is_ok_and(|mut files| files.next().is_some());
    if env.get("ETCD_START_FROM_SNAPSHOT").is_some_and(|word| is_yes(word))
        && !flag_set.text("data-dir").is_some_and(has_data)
    {
        return Err(refused(
            "ETCD_START_FROM_SNAPSHOT is read only by the scripts of Bitnami's image, so the store \
             would be empty: restore the snapshot into the data directory first",
        ));
    }
    Ok(())
}
