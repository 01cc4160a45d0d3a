//! The headers that begin a response, and those that carry its status.

use std::fmt::Write;

use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Response};
use quorate_etcd::Error;

const STATUS: HeaderName = HeaderName::from_static("grpc-status");
const MESSAGE: HeaderName = HeaderName::from_static("grpc-message");
/// Clients limit the size of headers, some to 8 KiB, and escapes triple a text's length.
const ERROR_TEXT_BYTES: usize = 2 << 10;

pub(super) fn head() -> Response<()> {
    let mut response = Response::new(());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

pub(super) fn status(result: Result<(), Error>) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if let Err(error) = result {
        headers.insert(STATUS, error.code.number().into());
        headers.insert(MESSAGE, percent_encoded(&error.message));
    } else {
        headers.insert(STATUS, HeaderValue::from_static("0"));
    }
    headers
}

fn percent_encoded(text: &str) -> HeaderValue {
    let mut encoded = String::new();
    for byte in text.bytes().take(ERROR_TEXT_BYTES) {
        if matches!(byte, b' '..=b'~') && byte != b'%' {
            encoded.push(byte.into());
        } else {
            let _ = write!(encoded, "%{byte:02X}");
        }
    }
    HeaderValue::from_str(encoded.trim()).expect("printable ASCII is valid in a header")
}
