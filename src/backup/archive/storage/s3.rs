//! Signs S3's requests, sends them, and tries them again. The rules are those of Amazon's "S3 API
//! Reference". A request's URL holds credentials, so it is never shown.

use std::io::{self, ErrorKind};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use md5::{Digest, Md5};
use quorate_net::tls::pem::{self, Content};
use roxmltree::{Document, Node};
use rusty_s3::{Credentials, Method, UrlStyle, signing};
use ureq::Agent;
use ureq::http::{Request, Response};
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};

use super::aws;

const ATTEMPTS: u32 = 10;
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// The time limit of a first attempt. A second is added for each megabyte, and later attempts get
/// more.
const PATIENCE: Duration = Duration::from_secs(3);
const ANSWER_BYTES: u64 = 64 << 20;
/// How long a signature is valid. This also allows for a clock that is behind the server's.
const SIGNED_SECONDS: u64 = 3_600;

/// A bucket's server.
pub(super) struct Server {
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
    /// The expected size of the answer.
    pub(super) answer_bytes: u64,
}

impl<'a> Call<'a> {
    pub(super) fn new(method: Method, key: &'a str, query: &'a [(&'a str, &'a str)]) -> Self {
        Self { method, key, query, headers: &[], body: &[], answer_bytes: 0 }
    }
}

fn invalid(text: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, text)
}

impl Server {
    pub(super) fn of(bucket: &str) -> io::Result<Self> {
        aws::credentials()?;
        let region = aws::setting(&["AWS_REGION", "AWS_DEFAULT_REGION"], "region")?;
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
            return Err(invalid("AWS_REGION is not a region such as eu-west-1"));
        }
        let own = aws::setting(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"], "endpoint_url")?;
        // Amazon's certificate does not cover a bucket with a dot in its name.
        let style = if own.is_some() || bucket.contains('.') {
            UrlStyle::Path
        } else {
            UrlStyle::VirtualHost
        };
        let suffix = if region.starts_with("cn-") { ".cn" } else { "" };
        let url = own.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com{suffix}"));
        let url =
            format!("{}/", url.trim_end_matches('/')).parse().ok().filter(|_| !url.contains('@'));
        let bucket =
            url.and_then(|url| rusty_s3::Bucket::new(url, style, bucket.to_owned(), region).ok());
        let bucket = bucket.ok_or_else(|| {
            invalid("AWS_ENDPOINT_URL is not an address such as https://s3.example.com:9000")
        })?;
        let mut config = Agent::config_builder().http_status_as_error(false).max_redirects(0);
        if bucket.base_url().scheme() == "https" {
            config = config.tls_config(trust()?);
        }
        Ok(Self { agent: config.build().into(), bucket })
    }

    /// Returns a successful answer. Every call that an archive makes is safe to repeat.
    pub(super) fn call(&self, call: Call<'_>) -> io::Result<Response<Vec<u8>>> {
        let mut attempt = 1;
        loop {
            match self.attempt(call, attempt) {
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
    fn attempt(&self, call: Call<'_>, attempt: u32) -> io::Result<Response<Vec<u8>>> {
        let credentials = aws::credentials()?;
        let bytes = call.body.len() as u64 + call.answer_bytes;
        let patience = (PATIENCE + Duration::from_micros(bytes)) * attempt;
        let request = self.agent.configure_request(self.signed(call, &credentials)?);
        let exchange = || {
            let (head, mut body) =
                self.agent.run(request.timeout_global(Some(patience)).build())?.into_parts();
            let body = body.with_config().limit(ANSWER_BYTES).read_to_vec()?;
            Ok::<_, ureq::Error>(Response::from_parts(head, body))
        };
        let host = self.bucket.base_url().host_str().unwrap_or_default();
        let answer = exchange().map_err(|error| io::Error::other(format!("{host}: {error}")));
        let answer = answer.and_then(|answer| checked(call.method, answer));
        answer.map_err(|error| {
            io::Error::new(error.kind(), scrubbed(&error.to_string(), &credentials))
        })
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

fn trust() -> io::Result<TlsConfig> {
    let bundle = aws::bundle()?;
    let text = pem::read(&bundle, Content::Certificates).unwrap_or_default();
    let certificate = |item| match item {
        Ok(PemItem::Certificate(certificate)) => Some(certificate),
        _ => None,
    };
    let roots: Vec<_> = parse_pem(text.as_bytes()).filter_map(certificate).collect();
    if roots.is_empty() {
        return Err(invalid(&format!("{} has no certificates to trust", bundle.display())));
    }
    // ureq uses the process's default crypto provider (`ureq:tls/rustls.rs`).
    let _ = (*quorate_net::tls::provider()).clone().install_default();
    Ok(TlsConfig::builder().root_certs(RootCerts::new_with_certs(&roots)).build())
}

/// A server or a proxy may repeat the request in its answer.
fn scrubbed(text: &str, credentials: &Credentials) -> String {
    let text = text.split("X-Amz-").next().unwrap_or_default().replace(char::is_control, " ");
    let secrets = [credentials.key(), credentials.secret()].into_iter().chain(credentials.token());
    secrets.fold(text, |text, secret| text.replace(secret, "***"))
}

fn checked(method: Method, answer: Response<Vec<u8>>) -> io::Result<Response<Vec<u8>>> {
    let status = answer.status().as_u16();
    if answer.status().is_success() && method != Method::Post {
        return Ok(answer);
    }
    let error = xml(answer.body(), "Error", |it| (text_of(it, "Code"), text_of(it, "Message")));
    // The end of a multipart upload can fail after its status was sent.
    if answer.status().is_success() && error.is_err() {
        return Ok(answer);
    }
    let (code, message) = error.unwrap_or_default();
    let kind = match (status, code.as_str()) {
        (200 | 408 | 409 | 429, _) | (_, "RequestTimeout" | "BadDigest" | "IncompleteBody") => {
            ErrorKind::Other
        }
        (501, _) => ErrorKind::Unsupported,
        (500.., _) => ErrorKind::Other,
        (412, _) => ErrorKind::AlreadyExists,
        (401 | 403, _) => ErrorKind::PermissionDenied,
        (404, "NoSuchKey") => ErrorKind::NotFound,
        _ => ErrorKind::InvalidInput,
    };
    let region = answer.headers().get("x-amz-bucket-region").and_then(|it| it.to_str().ok());
    let region = region.filter(|_| matches!(status, 301 | 307 | 400));
    let hint =
        region.map(|region| format!(" The bucket needs AWS_REGION={region}")).unwrap_or_default();
    Err(io::Error::new(kind, format!("S3 answers {status} {code}: {message}{hint}")))
}

/// Reads a whole document with this root.
pub(super) fn xml<T>(
    bytes: &[u8],
    root: &str,
    read: impl FnOnce(Node<'_, '_>) -> T,
) -> io::Result<T> {
    let text = String::from_utf8_lossy(bytes);
    let document = Document::parse(text.trim_start()).ok();
    let found =
        document.as_ref().map(Document::root_element).filter(|it| it.tag_name().name() == root);
    found.map(read).ok_or_else(|| invalid("the answer is not from S3: check AWS_ENDPOINT_URL"))
}

pub(super) fn children<'a, 'b>(
    node: Node<'a, 'b>,
    name: &'a str,
) -> impl Iterator<Item = Node<'a, 'b>> {
    node.children().filter(move |child| child.tag_name().name() == name)
}

/// The text of the first child with this name; empty if there is none.
pub(super) fn text_of(node: Node<'_, '_>, name: &str) -> String {
    children(node, name).find_map(|child| child.text()).unwrap_or_default().to_owned()
}
