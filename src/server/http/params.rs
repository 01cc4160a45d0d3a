//! Parses percent-encoded keys and query parameters into bytes. Unknown parameters are refused,
//! because ignoring a misspelt condition could lose data.

use std::borrow::Cow;
use std::num::{IntErrorKind, ParseIntError};
use std::str::FromStr;

use actix_http::RequestHead;
use actix_web::HttpRequest;
use actix_web::http::header::{HeaderMap, HeaderName};
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use quorate_protocol::wire::client::{Consistency, ErrorCode, Failure};

use crate::http::idempotency::IdempotencyKey;

/// A query string, decoded to bytes.
#[derive(Clone)]
pub(super) struct Params(Vec<(String, Vec<u8>)>);

impl Params {
    /// Parses the query. Refuses a parameter that is repeated or not in `known`.
    pub(super) fn of(request: &RequestHead, known: &[&str]) -> Result<Self, Failure> {
        Self::with_list(request, known, None)
    }

    /// Like [`Self::of`], but the parameter `list` may be repeated.
    pub(super) fn with_list(
        request: &RequestHead,
        known: &[&str],
        list: Option<&str>,
    ) -> Result<Self, Failure> {
        let mut params = Self(Vec::new());
        for (name, value) in pairs(request) {
            let name = String::from_utf8_lossy(&form_decode(name)?).into_owned();
            if !known.contains(&&name[..]) {
                return Err(unknown(&name, known));
            }
            if list != Some(&name) && params.bytes(&name).is_some() {
                return Err(bad_request(format!("`{name}` appears twice: give it once")));
            }
            params.0.push((name, form_decode(value)?));
        }
        Ok(params)
    }

    /// Whether the query has this parameter with this value, whatever else it has.
    pub(super) fn has(request: &RequestHead, name: &str, value: &str) -> bool {
        let means =
            |encoded, text: &str| form_decode(encoded).is_ok_and(|it| it == text.as_bytes());
        pairs(request).any(|pair| means(pair.0, name) && means(pair.1, value))
    }

    /// Whether the query has this parameter, whatever else it has.
    pub(super) fn names(request: &RequestHead, name: &str) -> bool {
        pairs(request).any(|pair| form_decode(pair.0).is_ok_and(|it| it == name.as_bytes()))
    }

    pub(super) fn bytes(&self, name: &str) -> Option<Bytes> {
        let found = self.0.iter().find(|(other, _)| other == name);
        found.map(|(_, value)| Bytes::copy_from_slice(value))
    }

    /// All values of a parameter that may be repeated.
    pub(super) fn all(&self, name: &str) -> Vec<Bytes> {
        let found = self.0.iter().filter(|(other, _)| other == name);
        found.map(|(_, value)| Bytes::copy_from_slice(value)).collect()
    }

    /// The parameter as text. Invalid UTF-8 becomes replacement characters, which no valid value
    /// has.
    pub(super) fn text(&self, name: &str) -> Option<String> {
        self.bytes(name).map(|value| String::from_utf8_lossy(&value).into_owned())
    }

    /// The parameter as a name, which must not be changed by replacing bytes.
    pub(super) fn utf8(&self, name: &str) -> Result<Option<String>, Failure> {
        let text = self.bytes(name).map(|value| String::from_utf8(value.into())).transpose();
        text.map_err(|_| bad_request(format!("`{name}` must be UTF-8")))
    }

    pub(super) fn truth(&self, name: &str) -> Result<Option<bool>, Failure> {
        let truth = self.text(name).map(|text| text.parse()).transpose();
        truth.map_err(|_| bad_request(format!("`{name}` must be true or false")))
    }

    pub(super) fn required(&self, name: &str) -> Result<u64, Failure> {
        self.number(name)?.ok_or_else(|| bad_request(format!("this request needs `{name}`")))
    }

    pub(super) fn number(&self, name: &str) -> Result<Option<u64>, Failure> {
        self.integer(name, "an unsigned integer")
    }

    pub(super) fn signed(&self, name: &str) -> Result<Option<i64>, Failure> {
        self.integer(name, "an integer")
    }

    fn integer<T: FromStr<Err = ParseIntError>>(
        &self,
        name: &str,
        kind: &str,
    ) -> Result<Option<T>, Failure> {
        let Some(text) = self.text(name) else { return Ok(None) };
        text.parse().map(Some).map_err(|error: ParseIntError| {
            bad_request(match error.kind() {
                IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => {
                    format!("`{name}` is {text}, which is too large")
                }
                _ => format!("`{name}` must be {kind}, not \"{text}\""),
            })
        })
    }

    pub(super) fn consistency(&self) -> Result<Consistency, Failure> {
        match self.text("consistency").as_deref() {
            None | Some("linearizable") => Ok(Consistency::Linearizable),
            Some("lease") => Ok(Consistency::Lease),
            Some("stale") => Ok(Consistency::Stale),
            Some(other) => Err(bad_request(format!(
                "`consistency` must be \"linearizable\", \"lease\" or \"stale\", not \"{other}\""
            ))),
        }
    }
}

/// The names and values of the query, still encoded.
fn pairs(request: &RequestHead) -> impl Iterator<Item = (&str, &str)> {
    let pairs = request.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

fn unknown(name: &str, known: &[&str]) -> Failure {
    let likeness = |other: &&str| strsim::jaro_winkler(name, other);
    let near = known.iter().filter(|other| likeness(other) > 0.8);
    let near = near.max_by(|a, b| likeness(a).total_cmp(&likeness(b)));
    let remark = match (near, known) {
        _ if ["recurse", "recursive", "keys"].contains(&name) => {
            "GET /v1/kv?prefix=PREFIX lists keys".to_owned()
        }
        (Some(near), _) => format!("did you mean `{near}`?"),
        (None, []) => "it takes none".to_owned(),
        (None, known) => format!("it takes `{}`", known.join("`, `")),
    };
    bad_request(format!("this request has no parameter `{name}`: {remark}"))
}

/// Refuses any query parameter.
pub(crate) fn no_params(request: &HttpRequest) -> Result<(), Failure> {
    Params::of(request.head(), &[]).map(|_| ())
}

/// Decodes the key, which follows the third slash of the path. The prefix cannot simply be
/// stripped, because the router also matches percent-encoded spellings of `/v1/kv/`.
pub(super) fn key_of(request: &RequestHead) -> Result<Bytes, Failure> {
    let encoded = request.uri.path().splitn(4, '/').nth(3).unwrap_or_default();
    percent_decode(encoded).map(Bytes::from)
}

/// The header that makes a retried write execute only once.
static IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// Parses `Idempotency-Key: SESSION/ID`. Without the header, the write has no session.
pub(crate) fn idempotency(headers: &HeaderMap) -> Result<Option<IdempotencyKey>, Failure> {
    crate::http::idempotency::parse(headers.get_all(&IDEMPOTENCY_KEY).map(AsRef::as_ref))
}

/// Parses `Idempotency-Acked: ID`.
pub(crate) fn acked(headers: &HeaderMap) -> Result<u64, Failure> {
    super::idempotency::acked(headers.get_all(super::idempotency::ACKED).map(AsRef::as_ref))
}

/// A name or value of a query, where a `+` is a space.
fn form_decode(text: &str) -> Result<Vec<u8>, Failure> {
    percent_decode(&text.replace('+', " "))
}

/// The library would keep a `%` that begins no escape, so a mistake would name another key.
fn percent_decode(text: &str) -> Result<Vec<u8>, Failure> {
    let is_escape = |after: &str| after.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        return Err(bad_request(format!(
            "a `%` must be followed by two hexadecimal digits: \"{text}\""
        )));
    }
    Ok(Cow::from(percent_decode_str(text)).into_owned())
}

pub(super) fn bad_request(text: impl Into<String>) -> Failure {
    Failure::new(ErrorCode::BadRequest, text)
}
