//! Finds the credentials for S3, and renews temporary ones. No metadata service is ever asked.

use std::io::{self, ErrorKind, Read};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use jiff::{SignedDuration, Timestamp};
use quorate_sync::Mutex;

use super::aws_settings::{Section, Settings, invalid};
use super::sts::{Proof, StsRole};
use super::{endpoint, missing_credentials};

pub(super) const KEYS: [&str; 3] =
    ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"];
/// The most profiles in a chain of `source_profile`.
const LONGEST_CHAIN: usize = 8;
const PROCESS_TIMEOUT: Duration = Duration::from_secs(30);
const PROCESS_BYTES: u64 = 1 << 20;
const POLL: Duration = Duration::from_millis(10);

/// An access key. It has no `Debug`, so that it is never printed.
#[derive(Clone, PartialEq)]
pub(super) struct Credentials {
    pub(super) key: String,
    pub(super) secret: String,
    /// Only temporary credentials have one.
    pub(super) token: Option<String>,
}

/// Where credentials come from.
#[derive(Clone, PartialEq)]
pub(super) enum CredentialSource {
    Fixed(Credentials),
    Process { program: String, arguments: Vec<String> },
    Role(Box<StsRole>),
}

/// Credentials, and the end of their life.
#[derive(Clone)]
pub(super) struct Grant {
    pub(super) credentials: Credentials,
    pub(super) expires: Timestamp,
}

impl CredentialSource {
    /// Checks the settings, and contacts nobody.
    pub(super) fn of(settings: &Settings<'_>) -> io::Result<Self> {
        let variable = |name: &str| settings.environment.variable(&[&name.to_ascii_uppercase()]);
        if variable(KEYS[0]).is_some() {
            return credentials_of(KEYS.map(variable))
                .map(Self::Fixed)
                .ok_or_else(|| missing_credentials::error(settings));
        }
        if let Some(source) = Self::in_profile(settings, settings.profile, 1)? {
            return Ok(source);
        }
        let file = settings.get(&["AWS_WEB_IDENTITY_TOKEN_FILE"], &["web_identity_token_file"]);
        let (arn, file) = variable("AWS_ROLE_ARN")
            .zip(file)
            .ok_or_else(|| missing_credentials::error(settings))?;
        Self::role(settings, &Section::default(), arn, Proof::TokenFile(file.into()))
    }

    fn in_profile(settings: &Settings<'_>, name: &str, depth: usize) -> io::Result<Option<Self>> {
        let Some(profile) = settings.sections.get(name) else { return Ok(None) };
        let Some(arn) = profile.word("role_arn") else { return Self::without_role(profile) };
        let file = settings.environment.variable(&["AWS_WEB_IDENTITY_TOKEN_FILE"]);
        let file = profile.word("web_identity_token_file").or(file);
        let proof = match profile.word("source_profile") {
            _ if depth > LONGEST_CHAIN => return Err(invalid("source_profile forms a loop")),
            Some(other) if other == name => Self::without_role(profile)?.map(Proof::Signature),
            Some(other) => Self::in_profile(settings, other, depth + 1)?.map(Proof::Signature),
            None => file.map(|file| Proof::TokenFile(file.into())),
        };
        let proof = proof.filter(|_| profile.word("mfa_serial").is_none()).ok_or_else(|| {
            let cause = missing_credentials::of_role(settings, profile);
            invalid(format!("role_arn in the profile {name} cannot be used: {cause}"))
        })?;
        Self::role(settings, profile, arn, proof).map(Some)
    }

    fn without_role(profile: &Section) -> io::Result<Option<Self>> {
        if let Some(fixed) = credentials_of(KEYS.map(|key| profile.word(key))) {
            return Ok(Some(Self::Fixed(fixed)));
        }
        let Some(line) = profile.0.get("credential_process") else { return Ok(None) };
        let mut words = shlex::split(line).unwrap_or_default().into_iter();
        let program =
            words.next().ok_or_else(|| invalid("credential_process has an open quote"))?;
        Ok(Some(Self::Process { program, arguments: words.collect() }))
    }

    fn role(
        settings: &Settings<'_>,
        profile: &Section,
        arn: &str,
        proof: Proof,
    ) -> io::Result<Self> {
        let session = settings.environment.variable(&["AWS_ROLE_SESSION_NAME"]);
        let fields = [
            ("RoleArn", Some(arn)),
            ("RoleSessionName", profile.word("role_session_name").or(session).or(Some("quorate"))),
            ("DurationSeconds", profile.word("duration_seconds")),
            ("ExternalId", profile.word("external_id")),
        ];
        let fields =
            fields.iter().filter_map(|&(name, value)| Some((name, value?.into()))).collect();
        Ok(Self::Role(Box::new(StsRole { server: endpoint::sts(settings)?, fields, proof })))
    }

    pub(super) fn fetch(&self, settings: &Settings<'_>) -> io::Result<Grant> {
        match self {
            Self::Fixed(fixed) => Ok(Grant { credentials: fixed.clone(), expires: Timestamp::MAX }),
            Self::Process { program, arguments } => run(program, arguments).map_err(|error| {
                io::Error::new(error.kind(), format!("credential_process {program}: {error}"))
            }),
            Self::Role(role) => role.assume(settings),
        }
    }
}

/// Keeps credentials for half of their life. One thread renews them, while the others go on.
pub(super) struct Cache(Mutex<State>);

#[derive(Default)]
struct State {
    kept: Option<Kept>,
    is_renewing: bool,
}

#[derive(Clone)]
struct Kept {
    source: CredentialSource,
    grant: Grant,
    renew_at: Timestamp,
}

impl Cache {
    pub(super) fn new() -> Self {
        Self(Mutex::new(State::default()))
    }

    pub(super) fn get(&self, settings: &Settings<'_>, now: Timestamp) -> io::Result<Credentials> {
        let source = CredentialSource::of(settings)?;
        let old = loop {
            let mut state = self.0.lock();
            match state.kept.clone().filter(|kept| kept.source == source) {
                Some(kept)
                    if now < kept.renew_at || (state.is_renewing && now < kept.grant.expires) =>
                {
                    return Ok(kept.grant.credentials);
                }
                old if !state.is_renewing => {
                    state.is_renewing = true;
                    break old.map(|kept| kept.grant).filter(|old| now < old.expires);
                }
                _ => drop(state),
            }
            std::thread::sleep(POLL);
        };
        let grant = source.fetch(settings).or_else(|error| {
            log::debug!("S3: no new credentials: {error}");
            old.ok_or(error)
        });
        let kept = grant.as_ref().ok().map(|grant| {
            // If this clock is far ahead, new credentials seem to have expired already.
            let rest = (grant.expires.duration_since(now) / 2).max(SignedDuration::from_secs(1));
            Kept { source, grant: grant.clone(), renew_at: now + rest }
        });
        *self.0.lock() = State { kept, is_renewing: false };
        grant.map(|grant| grant.credentials)
    }

    /// Drops credentials that the server no longer accepts.
    pub(super) fn forget(&self, refused: &Credentials) {
        self.0.lock().kept.take_if(|kept| kept.grant.credentials == *refused);
    }
}

/// Takes a key, its secret and perhaps a token.
pub(super) fn credentials_of(parts: [Option<&str>; 3]) -> Option<Credentials> {
    let [key, secret, token] = parts.map(|part| part.filter(|it| !it.is_empty()).map(String::from));
    Some(Credentials { key: key?, secret: secret?, token })
}

/// The program's output holds secrets, so it is never shown.
fn run(program: &str, arguments: &[String]) -> io::Result<Grant> {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped());
    let mut child = command.spawn().map_err(|error| match error.kind() {
        ErrorKind::NotFound => invalid(error.to_string()),
        _ => error,
    })?;
    let output = output_of(&mut child);
    let _ = child.kill().and_then(|()| child.wait());
    grant_in(&output?).ok_or_else(|| {
        io::Error::other(
            "it must print JSON with Version 1, AccessKeyId, SecretAccessKey, and perhaps \
             SessionToken and an Expiration such as 2030-01-01T00:00:00Z",
        )
    })
}

fn output_of(child: &mut Child) -> io::Result<String> {
    let out = child.stdout.take().expect("the output is piped").take(PROCESS_BYTES);
    let reader =
        std::thread::Builder::new().spawn(|| io::read_to_string(out).unwrap_or_default())?;
    let began = Instant::now();
    while began.elapsed() < PROCESS_TIMEOUT {
        match child.try_wait()? {
            Some(status) if !status.success() => return Err(io::Error::other(status.to_string())),
            Some(_) if reader.is_finished() => return Ok(reader.join().unwrap_or_default()),
            _ => std::thread::sleep(POLL),
        }
    }
    Err(ErrorKind::TimedOut.into())
}

fn grant_in(output: &str) -> Option<Grant> {
    let json =
        serde_json::from_str::<serde_json::Value>(output).ok().filter(|it| it["Version"] == 1)?;
    let parts = ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|name| json[name].as_str());
    let expires = json["Expiration"].as_str().map_or(Ok(Timestamp::MAX), str::parse).ok()?;
    Some(Grant { credentials: credentials_of(parts)?, expires })
}
