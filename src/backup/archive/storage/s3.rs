//! Signs S3's requests, sends them, and tries them again. The rules are those of Amazon's "S3 API
//! Reference".

use std::io::{self, ErrorKind};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use md5::{Digest, Md5};
use quorate_sync::Mutex;
use ureq::http::{Request, Uri};

use super::aws_settings::{Environment, invalid};
use super::credentials::{Cache, CredentialSource, Credentials};
use super::endpoint;
use super::http_connection::Connection;
use super::s3_response::{self, Answer};
use super::server_encryption::{self, ServerEncryption};
use super::signature::{self, encoded, encoded_path};

const ATTEMPTS: u32 = 10;
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// Short, because the archive's lag grows while a log waits.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Reads may share a slow link, on which each gets its turn only rarely.
const READ_TIMEOUT: Duration = Duration::from_secs(20);

/// A bucket's server.
pub(super) struct S3Server {
    pub(super) environment: Environment,
    credentials: Cache,
    connection: Connection,
    /// The bucket's URL, with a final `/`.
    url: Uri,
    region: String,
    /// The encryption that the settings ask for.
    encryption: Option<ServerEncryption>,
    /// The bucket's default encryption, once the bucket has demanded that requests name it.
    demanded: Mutex<Option<ServerEncryption>>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Method {
    Get,
    Put,
    Post,
    Delete,
}

impl Method {
    fn as_str(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Put => "PUT",
            Self::Post => "POST",
            Self::Delete => "DELETE",
        }
    }
}

/// A request. Its query must be sorted by name.
#[derive(Clone, Copy)]
pub(super) struct Call<'a> {
    pub(super) method: Method,
    /// The object's key; empty for the bucket.
    pub(super) key: &'a str,
    pub(super) query: &'a [(&'a str, &'a str)],
    pub(super) headers: &'a [(&'a str, &'a str)],
    pub(super) body: &'a [u8],
    /// Whether it begins a new object. S3 refuses the headers for encryption in any other request.
    pub(super) begins_object: bool,
    /// How long the server may be silent in the first attempt.
    pub(super) time_limit: Duration,
}

impl<'a> Call<'a> {
    pub(super) fn new(method: Method, key: &'a str, query: &'a [(&'a str, &'a str)]) -> Self {
        let time_limit = if method == Method::Get { READ_TIMEOUT } else { TIMEOUT };
        Self { method, key, query, headers: &[], body: &[], begins_object: false, time_limit }
    }
}

impl S3Server {
    pub(super) fn of(bucket: &str, environment: Environment) -> io::Result<Self> {
        let settings = environment.settings()?;
        CredentialSource::of(&settings)?;
        let url = endpoint::bucket(&settings, bucket)?;
        Ok(Self {
            credentials: Cache::new(),
            connection: Connection::to(&settings, &url)?,
            url,
            region: endpoint::region(&settings)?,
            encryption: ServerEncryption::configured(&settings)?,
            demanded: Mutex::new(None),
            environment,
        })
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
        if !call.begins_object {
            return self.retry(call, None, &mut read);
        }
        if self.encryption.is_some() {
            return self.retry(call, self.encryption.as_ref(), &mut read);
        }
        let tried = self.demanded.lock().clone();
        let error = match self.retry(call, tried.as_ref(), &mut read) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => error,
            answer => return answer,
        };
        // A guess could be weaker than the bucket's default, so only that default is tried.
        let usual = self.default_encryption().ok().filter(|it| Some(it) != tried.as_ref());
        let usual = usual.ok_or(error)?;
        let answer = self.retry(call, Some(&usual), &mut read)?;
        *self.demanded.lock() = Some(usual);
        Ok(answer)
    }

    fn default_encryption(&self) -> io::Result<ServerEncryption> {
        let get = Call::new(Method::Get, "", &[("encryption", "")]);
        ServerEncryption::of_bucket(&self.retry(get, None, &mut Ok)?)
    }

    fn retry<T>(
        &self,
        call: Call<'_>,
        encryption: Option<&ServerEncryption>,
        read: &mut impl FnMut(Answer) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut headers = call.headers.to_vec();
        headers.extend(encryption.into_iter().flat_map(ServerEncryption::headers));
        let call = Call { headers: &headers, ..call };
        let mut attempt = 1;
        loop {
            match self.attempt(call, attempt).and_then(&mut *read) {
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
        let refusal = |answer| s3_response::refusal("S3", self.connection.proxy.as_ref(), &answer);
        let error = match self.connection.exchange(request, call.time_limit, attempt) {
            Ok(answer) if s3_response::is_success(call.method, &answer) => return Ok(answer),
            Ok(answer) if s3_response::blames_credentials(&answer) => {
                self.credentials.forget(&credentials);
                let error = refusal(answer);
                // New credentials get at least one attempt.
                if attempt == 1 { io::Error::other(error) } else { error }
            }
            Ok(answer) if call.begins_object && s3_response::is_denied(&answer) => {
                let error = refusal(answer);
                let text = error.to_string();
                let text = format!("{}. {}", text.trim_end_matches('.'), server_encryption::ADVICE);
                io::Error::new(error.kind(), text)
            }
            Ok(answer) => refusal(answer),
            Err(error) => error,
        };
        Err(s3_response::scrubbed(&error, &s3_response::secrets(&credentials)))
    }

    fn signed<'a>(
        &self,
        call: Call<'a>,
        credentials: &Credentials,
    ) -> io::Result<Request<&'a [u8]>> {
        // A bucket with Object Lock demands this sum.
        let sum = (call.method == Method::Put).then(|| STANDARD.encode(Md5::digest(call.body)));
        let sum = sum.iter().map(|sum| ("content-md5", sum.as_str()));
        let headers = sum.chain(call.headers.iter().copied());
        let mut url = format!("{}{}", self.url, encoded_path(call.key));
        for (place, (name, value)) in call.query.iter().enumerate() {
            url += &format!("{}{name}={}", if place == 0 { '?' } else { '&' }, encoded(value));
        }
        let request = Request::builder().method(call.method.as_str()).uri(url);
        let request = headers.fold(request, |request, (name, value)| request.header(name, value));
        let mut request =
            request.body(call.body).map_err(|_| invalid("the request's URL is too long"))?;
        signature::sign(&mut request, credentials, &self.region, "s3")?;
        Ok(request)
    }
}
