//! Reads AWS's usual variables and files. No other source is used, in particular no metadata
//! service.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use rusty_s3::Credentials;

/// Where distributions keep the authorities that they trust.
const BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// The chosen profile's keys in `~/.aws/NAME`, or in the file that a variable names.
fn profile_in(name: &str, path_variable: &str) -> io::Result<BTreeMap<String, String>> {
    let usual = || Some(std::env::home_dir()?.join(".aws").join(name));
    let named = variable(path_variable).map(PathBuf::from);
    let is_named = named.is_some();
    let Some(path) = named.or_else(usual) else { return Ok(BTreeMap::new()) };
    match std::fs::read(&path) {
        Ok(bytes) => {
            let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
            Ok(section(&String::from_utf8_lossy(&bytes), &profile))
        }
        Err(error) if is_named && error.kind() != ErrorKind::NotFound => {
            Err(io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display())))
        }
        Err(_) => Ok(BTreeMap::new()),
    }
}

/// The keys under `[NAME]` or `[profile NAME]`.
fn section(text: &str, profile: &str) -> BTreeMap<String, String> {
    let mut is_chosen = false;
    let mut keys = BTreeMap::new();
    for line in text.trim_start_matches('\u{feff}').lines().map(str::trim) {
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_chosen = name.strip_prefix("profile ").unwrap_or(name).trim() == profile;
        } else if let Some((key, value)) = line.split_once('=').filter(|_| is_chosen) {
            // No value has spaces, so anything after a space is a comment.
            let value = value.split_whitespace().next().unwrap_or_default();
            keys.insert(key.trim().to_ascii_lowercase(), value.trim_matches('"').to_owned());
        }
    }
    keys.retain(|_, value| !value.is_empty());
    keys
}

/// The first of these variables that is set, or else a key of the profile.
pub(super) fn setting(variables: &[&str], key: &str) -> io::Result<Option<String>> {
    match variables.iter().find_map(|name| variable(name)) {
        Some(value) => Ok(Some(value)),
        None => Ok(profile()?.remove(key)),
    }
}

fn profile() -> io::Result<BTreeMap<String, String>> {
    let mut keys = profile_in("config", "AWS_CONFIG_FILE")?;
    keys.extend(profile_in("credentials", "AWS_SHARED_CREDENTIALS_FILE")?);
    Ok(keys)
}

/// Reads the files each time, because another program may renew the credentials there.
pub(super) fn credentials() -> io::Result<Credentials> {
    let names = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];
    let mut found = names.map(variable);
    if found[0].is_none() {
        let mut keys = profile()?;
        found = names.map(|name| keys.remove(&name.to_ascii_lowercase()));
    }
    match found {
        [Some(key), Some(secret), None] => Ok(Credentials::new(key, secret)),
        [Some(key), Some(secret), Some(token)] => {
            Ok(Credentials::new_with_token(key, secret, token))
        }
        _ => Err(io::Error::new(
            ErrorKind::PermissionDenied,
            "there are no credentials for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
             put them in ~/.aws/credentials as UTF-8, under the profile in AWS_PROFILE",
        )),
    }
}

/// The file of the authorities to trust.
pub(super) fn bundle() -> io::Result<PathBuf> {
    let named = setting(&["AWS_CA_BUNDLE", "SSL_CERT_FILE"], "ca_bundle")?.map(PathBuf::from);
    named.or_else(|| BUNDLES.iter().map(PathBuf::from).find(|path| path.exists())).ok_or_else(
        || {
            io::Error::other(
                "this machine trusts no authority: install ca-certificates, or set AWS_CA_BUNDLE",
            )
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_is_read_as_people_save_it() {
        let text = "\u{feff}[default] # mine\r\nAWS_Access_Key_Id = a=b ; old\r\nregion=\r\n\
                    [profile other]\nregion=\"eu\"\n[sso-session default]\nregion = us\n";
        let keys = |profile| Vec::from_iter(section(text, profile));
        assert_eq!(keys("default"), [("aws_access_key_id".into(), "a=b".into())]);
        assert_eq!(keys("other"), [("region".into(), "eu".into())]);
    }
}
