//! Says which setting is the reason that S3 has no credentials. It shows no key and no secret.

use std::io::{self, ErrorKind};

use super::aws_settings::{Section, Settings};
use super::credentials::KEYS;

/// Variables that work only together.
const PAIRS: [[&str; 2]; 2] = [
    ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
    ["AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE"],
];
const WAYS: &str = "Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_ROLE_ARN and \
    AWS_WEB_IDENTITY_TOKEN_FILE, or put keys in ~/.aws/credentials, under the profile in \
    AWS_PROFILE. SSO and instance roles need a credential_process";

/// The error for settings that name no source of credentials.
pub(super) fn error(settings: &Settings<'_>) -> io::Error {
    let cause = of_variables(settings).unwrap_or_else(|| of_profile(settings, settings.profile));
    let text = format!("there are no credentials for S3: {cause}. {WAYS}");
    io::Error::new(ErrorKind::PermissionDenied, text)
}

/// Why a profile's role cannot be assumed.
pub(super) fn of_role(settings: &Settings<'_>, profile: &Section) -> String {
    const NEEDS: &str = "needs web_identity_token_file, or a source_profile with credentials";
    let unsupported = ["mfa_serial", "credential_source"];
    if let Some(key) = unsupported.iter().find(|key| profile.word(key).is_some()) {
        return format!("{key} is not supported. The role {NEEDS}");
    }
    let source = profile.word("source_profile");
    source.map_or_else(|| format!("it {NEEDS}"), |name| of_profile(settings, name))
}

fn of_variables(settings: &Settings<'_>) -> Option<String> {
    let is_set = |name: &str| settings.environment.variable(&[name]).is_some();
    let mut pairs = PAIRS.into_iter().flat_map(|[one, other]| [(one, other), (other, one)]);
    let (set, unset) = pairs.find(|(one, other)| is_set(one) && !is_set(other))?;
    Some(format!("{set} is set, but {unset} is not"))
}

fn of_profile(settings: &Settings<'_>, name: &str) -> String {
    if let Some(why) = absent_file(settings).or_else(|| settings.unread.clone()) {
        return why;
    }
    let Some(profile) = settings.sections.get(name) else {
        return format!("the profile {name} is missing");
    };
    if profile.0.keys().any(|key| key.starts_with("sso_")) {
        return format!("the profile {name} uses SSO");
    }
    let lacking = KEYS.into_iter().take(2).filter(|key| profile.word(key).is_none());
    format!("the profile {name} has no {}", Vec::from_iter(lacking).join(" and no "))
}

fn absent_file(settings: &Settings<'_>) -> Option<String> {
    const VARIABLE: &str = "AWS_SHARED_CREDENTIALS_FILE";
    let file = settings.environment.variable(&[VARIABLE])?;
    let is_absent = !settings.environment.path(file).exists();
    is_absent.then(|| format!("{VARIABLE} names {file}, which does not exist"))
}
