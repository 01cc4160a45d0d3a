//! Signs S3's requests, sends them, and tries them again. The rules are those of Amazon's "S3 API
//! Reference". A request's URL holds credentials, so it is never shown.

use std::io::{self, ErrorKind};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use md5::{Digest, Md5};
use rusty_s3::{Credentials, Method, signing};
use ureq::Agent;
use ureq::http::Request;

use super::aws_settings::{Environment, invalid};
use super::credentials::{Cache, CredentialSource};
use super::s3_response::{self, Answer};
use super::{endpoint, http_connection};

const ATTEMPTS: u32 = 10;
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// Short, because the archive's lag grows while a log waits.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Reads may share a slow link, on which each gets its turn only rarely.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a signature is valid. This also allows for a clock that is behind the server's.
const SIGNED_SECONDS: u64 = 3_600;

/// A bucket's server.
pub(super) struct S3Server {
    pub(super) environment: Environment,
    credentials: Cache,
    agent: Agent,
    bucket: rusty_s3::Bucket,
}

/// A request. Its query and headers must be sorted by name.
#[derive(Clone, Copy)]
pub(super) struct Call<'a> {
    pub(super) method: Method,
    /// The object's key; empty for the bucket.
    pub(super) key: &'a str,
    pub(super) query: &'a [(&'a str, &'a str)],
    pub(super) headers: &'a [(&'a str, &'a str)],
    pub(super) body: &'a [u8],
    /// How long the server may be silent in the first attempt.
    pub(super) time_limit: Duration,
}

impl<'a> Call<'a> {
    pub(super) fn new(method: Method, key: &'a str, query: &'a [(&'a str, &'a str)]) -> Self {
        let time_limit = if method == Method::Get { READ_TIMEOUT } else { TIMEOUT };
        Self { method, key, query, headers: &[], body: &[], time_limit }
    }
}

impl S3Server {
    pub(super) fn of(bucket: &str, environment: Environment) -> io::Result<Self> {
        let settings = environment.settings()?;
        CredentialSource::of(&settings)?;
        let bucket = endpoint::bucket(&settings, bucket)?;
        let agent = http_connection::agent(&settings, bucket.base_url().scheme() == "https")?;
        Ok(Self { environment, credentials: Cache::new(), agent, bucket })
    }

    /// Makes a call whose answer has no content.
    pub(super) fn call(&self, call: Call<'_>) -> io::Result<()> {
        self.ask(call, |_| Ok(()))
    }

    /// Reads a successful answer, and also tries again if `read` finds it broken. Every call that
    /// an archive makes is safe to repeat.
    pub(super) fn ask<T>(
        &self,
        call: Call<'_>,
        mut read: impl FnMut(Answer) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut attempt = 1;
        loop {
            match self.attempt(call, attempt).and_then(&mut read) {
                Err(error) if error.kind() == ErrorKind::Other && attempt < ATTEMPTS => {
                    log::debug!("S3: {error}");
                    let pause = LONGEST_PAUSE.min(Duration::from_millis(25 << attempt));
                    // A random pause keeps clients that failed together from retrying together.
                    let share = 50 + getrandom::u32().unwrap_or(0) % 50;
                    std::thread::sleep(pause * share / 100);
                }
                answer => return answer,
            }
            attempt += 1;
        }
    }

    /// An error of the kind `Other` may be temporary.
    fn attempt(&self, call: Call<'_>, attempt: u32) -> io::Result<Answer> {
        // Read the files each time, because another program may renew the credentials there.
        let credentials = self.credentials.get(&self.environment.settings()?, Timestamp::now())?;
        let request = self.signed(call, &credentials)?;
        let error = match http_connection::exchange(&self.agent, request, call.time_limit, attempt)
        {
            Ok(answer) if s3_response::is_success(call.method, &answer) => return Ok(answer),
            Ok(answer) if s3_response::blames_credentials(&answer) => {
                self.credentials.forget(&credentials);
                let error = s3_response::refusal("S3", &answer);
                // New credentials get at least one attempt.
                if attempt == 1 { io::Error::other(error) } else { error }
            }
            Ok(answer) => s3_response::refusal("S3", &answer),
            Err(error) => error,
        };
        Err(s3_response::scrubbed(&error, &s3_response::secrets(&credentials)))
    }

    fn signed<'a>(
        &self,
        call: Call<'a>,
        credentials: &Credentials,
    ) -> io::Result<Request<&'a [u8]>> {
        // The signature leaves out the body, so the server checks it by this sum.
        let sum = (call.method == Method::Put).then(|| STANDARD.encode(Md5::digest(call.body)));
        let sum = sum.iter().map(|sum| ("content-md5", sum.as_str()));
        let headers = sum.chain(call.headers.iter().copied());
        let url = signing::sign(
            &Timestamp::now(),
            call.method,
            self.bucket.object_url(call.key),
            credentials.key(),
            credentials.secret(),
            credentials.token(),
            self.bucket.region(),
            SIGNED_SECONDS,
            call.query.iter().copied(),
            headers.clone(),
        );
        let request = Request::builder().method(call.method.to_str()).uri(url.as_str());
        let request = headers.fold(request, |request, (name, value)| request.header(name, value));
        request.body(call.body).map_err(|_| invalid("the request's URL is too long"))
    }
}
