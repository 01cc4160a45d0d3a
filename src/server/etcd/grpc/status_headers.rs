//! The headers that begin a response, and those that carry its status.

use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Response};
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use quorate_etcd::Error;

const STATUS: HeaderName = HeaderName::from_static("grpc-status");
const MESSAGE: HeaderName = HeaderName::from_static("grpc-message");
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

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
    let encoded = percent_encode(text.as_bytes(), ESCAPED).to_string();
    HeaderValue::from_str(encoded.trim()).expect("printable ASCII is valid in a header")
}
