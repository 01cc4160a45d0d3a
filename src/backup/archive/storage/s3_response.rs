//! Reads the answers of S3 and STS. An error of the kind `Other` may pass, and is worth a retry.

use std::io::{self, ErrorKind};

use roxmltree::{Document, Node};

use super::credentials::Credentials;
use super::proxy::Proxy;
use super::s3::Method;

pub(super) type Answer = ureq::http::Response<Vec<u8>>;

/// The codes for credentials that have expired.
const EXPIRED: [&str; 3] = ["ExpiredToken", "ExpiredTokenException", "TokenRefreshRequired"];
/// Other codes of errors that may pass, whatever their status.
const PASSING: [&str; 10] = [
    "BadDigest",
    "IDPCommunicationError",
    "IncompleteBody",
    "InvalidIdentityToken",
    "RequestExpired",
    "RequestTimeTooSkewed",
    "RequestTimeout",
    "SlowDown",
    "Throttling",
    "XAmzContentSHA256Mismatch",
];

/// A write can fail after its status was sent. Then the body has the error.
pub(super) fn is_success(method: Method, answer: &Answer) -> bool {
    let body = answer.body();
    let has_error = || body.windows(6).any(|it| it == b"<Error");
    let is_from_s3 = || body.trim_ascii().is_empty() || answer.headers().contains_key("etag");
    answer.status().is_success()
        && (method == Method::Get || !has_error())
        && (method != Method::Put || is_from_s3())
}

/// Whether other credentials could succeed. A server may have forgotten an expired key.
pub(super) fn blames_credentials(answer: &Answer) -> bool {
    let (code, _) = error_in(answer);
    EXPIRED.contains(&&*code) || code == "InvalidAccessKeyId" || code.starts_with("InvalidToken")
}

/// Whether the server knows the credentials, but a policy forbids the request.
pub(super) fn is_denied(answer: &Answer) -> bool {
    error_in(answer).0 == "AccessDenied"
}

fn error_in(answer: &Answer) -> (String, String) {
    xml(answer.body(), "Error", |it| (text_of(it, "Code"), text_of(it, "Message")))
        .unwrap_or_default()
}

pub(super) fn refusal(service: &str, proxy: Option<&Proxy>, answer: &Answer) -> io::Error {
    let status = answer.status().as_u16();
    let (code, message) = error_in(answer);
    let kind = match (status, code.as_str()) {
        (_, code) if EXPIRED.contains(&code) || PASSING.contains(&code) => ErrorKind::Other,
        (501, _) | (_, "NotImplemented") => ErrorKind::Unsupported,
        (412, _) | (_, "PreconditionFailed") if service == "S3" => ErrorKind::AlreadyExists,
        (..300 | 302 | 307 | 408 | 409 | 429 | 500.., _) => ErrorKind::Other,
        (401 | 403 | 407, _) => ErrorKind::PermissionDenied,
        (404, "NoSuchKey" | "NoSuchUpload") => ErrorKind::NotFound,
        _ => ErrorKind::InvalidInput,
    };
    let region = answer.headers().get("x-amz-bucket-region").and_then(|it| it.to_str().ok());
    let region = region.filter(|_| matches!(status, 301 | 307 | 400));
    let hint =
        region.map(|region| format!(" The bucket needs AWS_REGION={region}")).unwrap_or_default();
    let text = match proxy {
        None => format!("{service} answers {status} {code}: {message}{hint}"),
        Some(proxy) if status == 407 => {
            format!("{proxy} answers 407: put the right user and password in its URL")
        }
        Some(proxy) if code.is_empty() => {
            format!("{proxy}, or {service} behind it, answers {status}{hint}")
        }
        Some(proxy) => {
            format!("{service}, through {proxy}, answers {status} {code}: {message}{hint}")
        }
    };
    io::Error::new(kind, text)
}

pub(super) fn secrets(credentials: &Credentials) -> [&str; 3] {
    [credentials.token.as_deref().unwrap_or_default(), &credentials.secret, &credentials.key]
}

/// A server or a proxy may repeat the request in its answer.
pub(super) fn scrubbed(error: &io::Error, secrets: &[&str]) -> io::Error {
    let text = error.to_string();
    let text = text.split("Signature=").next().unwrap_or_default().replace(char::is_control, " ");
    let secrets = secrets.iter().filter(|secret| !secret.is_empty());
    io::Error::new(error.kind(), secrets.fold(text, |text, secret| text.replace(secret, "***")))
}

/// Reads the first element with this name in a whole document. The name may have the ending
/// `Result`, which Amazon sends and rclone's server sometimes omits.
pub(super) fn xml<T>(
    bytes: &[u8],
    name: &str,
    read: impl FnOnce(Node<'_, '_>) -> T,
) -> io::Result<T> {
    let text = String::from_utf8_lossy(bytes);
    let document = Document::parse(text.trim_start()).ok();
    let mut nodes = document.iter().flat_map(Document::descendants);
    let found = nodes.find(|it| it.tag_name().name().trim_end_matches("Result") == name);
    found.map(read).ok_or_else(|| {
        io::Error::other("the answer is broken, or not from S3: check AWS_ENDPOINT_URL")
    })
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
