//! The JSON form of the messages, as etcd's gateway reads and writes it.
//!
//! | | written | also read |
//! |---|---|---|
//! | field names | as in the protobuf definition | lowerCamelCase; unknown ones are ignored |
//! | 64-bit numbers | strings | numbers; whole numbers with a fraction or an exponent |
//! | bytes | standard base64 with padding | with line breaks, without padding, or URL-safe |
//! | enums | names | numbers |
//! | zero, false, empty | left out | `null` |

pub(crate) mod enums;
pub(crate) mod fields;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::errors::{Code, Error};
use crate::protobuf::USUAL_ELEMENTS;

/// The most bytes of a request that are DEL or not ASCII. Only names and passwords have any, since
/// keys and values are in base64. For each one in a misplaced string, serde's error takes six.
const UNUSUAL_BYTES: usize = 64 << 10;

/// Decodes the body of a call. An empty body counts as `{}`. Like etcd, this ignores what follows
/// the first value.
///
/// # Errors
/// `InvalidArgument`, with the cause.
pub fn decode<T: DeserializeOwned + Default>(body: &[u8]) -> Result<T, Error> {
    decode_within(body, USUAL_ELEMENTS)
}

/// Like [`decode`], for a request with at most `most` objects and arrays.
///
/// # Errors
/// `InvalidArgument`, with the cause.
pub fn decode_within<T: DeserializeOwned + Default>(body: &[u8], most: usize) -> Result<T, Error> {
    if matches!(body.trim_ascii(), b"" | b"null") {
        return Ok(T::default());
    }
    let message = next_within(body, most)?.map(|(message, _)| message);
    message.ok_or_else(|| Error::new(Code::InvalidArgument, "unexpected EOF"))
}

/// Decodes the first message of a stream, and returns it with the number of bytes that it took.
/// Returns `None` if no message is complete yet.
///
/// # Errors
/// `InvalidArgument`, with the cause.
pub fn decode_next<T: DeserializeOwned>(input: &[u8]) -> Result<Option<(T, usize)>, Error> {
    next_within(input, USUAL_ELEMENTS)
}

fn next_within<T: DeserializeOwned>(
    input: &[u8],
    most: usize,
) -> Result<Option<(T, usize)>, Error> {
    // serde would also read a struct from an array.
    if input.trim_ascii_start().first().is_some_and(|first| *first != b'{') {
        return Err(Error::new(Code::InvalidArgument, "a request must be a JSON object"));
    }
    // A message within `most` bytes cannot have too many brackets, so try that without counting.
    // An error there proves nothing, because the cut may be within a number.
    if let Ok(Some(found)) = first_message(&input[..input.len().min(most)]) {
        return Ok(Some(found));
    }
    let beyond = |most, counts: fn(u8) -> bool| {
        (0..).zip(input).filter(|(_, byte)| counts(**byte)).nth(most).map(|(end, _)| end)
    };
    let too_much_text = || Error::new(Code::InvalidArgument, "keys and values must be in base64");
    let ends = [
        beyond(most, |byte| matches!(byte, b'{' | b'[')).map(|end| (end, Error::TOO_MANY_OPS)),
        beyond(UNUSUAL_BYTES, |byte| byte >= 0x7f).map(|end| (end, too_much_text())),
    ];
    let first = ends.into_iter().flatten().min_by_key(|(end, _)| *end);
    let Some((end, refusal)): Option<(usize, _)> = first else { return first_message(input) };
    first_message(&input[..end])?.ok_or(refusal).map(Some)
}

fn first_message<T: DeserializeOwned>(input: &[u8]) -> Result<Option<(T, usize)>, Error> {
    let mut messages = serde_json::Deserializer::from_slice(input).into_iter();
    match messages.next() {
        Some(Ok(message)) => Ok(Some((message, messages.byte_offset()))),
        Some(Err(error)) if !error.is_eof() => Err(invalid(&error)),
        Some(Err(_)) | None => Ok(None),
    }
}

/// Encodes a message.
pub fn encode<T: Serialize>(message: &T) -> Bytes {
    enclosed("", message, "")
}

/// Encodes one message of a stream, as a line.
pub fn encode_result<T: Serialize>(message: &T) -> Bytes {
    enclosed("{\"result\":", message, "}\n")
}

/// Encodes the body of a failed call. Older clients read `error`, and newer ones `message`.
#[must_use]
pub fn encode_error(error: &Error) -> Bytes {
    // `json!` would sort the fields, and scripts compare the text with etcd's.
    let text = json!(error.message);
    format!(r#"{{"error":{text},"message":{text},"code":{}}}"#, error.code.number()).into()
}

/// Encodes the last line of a failed stream. Older clients read `grpc_code`, and newer ones `code`.
#[must_use]
pub fn encode_stream_error(error: &Error) -> Bytes {
    let status = error.code.http_status();
    let fields = json!({
        "code": error.code.number(),
        "grpc_code": error.code.number(),
        "http_code": status,
        "http_status": reason_phrase(status),
        "message": error.message,
    });
    enclosed("{\"error\":", &fields, "}\n")
}

fn enclosed<T: Serialize>(before: &str, message: &T, after: &str) -> Bytes {
    let mut out = Vec::with_capacity(256);
    out.extend_from_slice(before.as_bytes());
    serde_json::to_writer(&mut out, message).expect("every message has a JSON form");
    out.extend_from_slice(after.as_bytes());
    out.into()
}

fn invalid(error: &serde_json::Error) -> Error {
    let mut message = error.to_string();
    // These two texts come from etcd, which adds no position to them.
    if [fields::BAD_BASE64, enums::UNKNOWN].iter().any(|text| message.starts_with(text))
        && let Some(position) = message.rfind(" at line ")
    {
        message.truncate(position);
    }
    Error::new(Code::InvalidArgument, message)
}

fn reason_phrase(status: u16) -> &'static str {
    match status {
        400 => "Bad Request",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        408 => "Request Timeout",
        409 => "Conflict",
        429 => "Too Many Requests",
        501 => "Not Implemented",
        503 => "Service Unavailable",
        504 => "Gateway Timeout",
        _ => "Internal Server Error",
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::client::REFUSAL_BYTES;

    use super::*;
    use crate::messages::RangeRequest;

    #[test]
    fn the_refusal_of_a_long_misplaced_string_is_short_and_names_the_cause() {
        for (letter, count, cause) in [
            ("a", 1_000_000, "expected a boolean"),
            ("\x7f", 60_000, "expected a boolean"),
            ("\x7f", 1_000_000, "must be in base64"),
        ] {
            let body = format!(r#"{{"serializable":"{}"}}"#, letter.repeat(count));
            let error = decode::<RangeRequest>(body.as_bytes()).unwrap_err();
            assert!(error.message.len() <= REFUSAL_BYTES && error.message.contains(cause));
        }
    }
}
