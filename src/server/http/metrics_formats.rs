//! The two formats of `/metrics`: OpenMetrics for clients that ask for it, such as Prometheus, and
//! the older text format for all others.

use actix_web::HttpRequest;
use actix_web::http::header::{Accept, Header, Quality};
use quorate_actors::monitoring::metrics::Format;

/// The format that the client prefers.
pub(super) fn negotiated(request: &HttpRequest) -> Format {
    if wants_open_metrics(request) { Format::OpenMetrics } else { Format::Prometheus }
}

fn wants_open_metrics(request: &HttpRequest) -> bool {
    let Ok(mut accept) = Accept::parse(request) else { return false };
    accept.retain(|range| range.quality > Quality::ZERO);
    let ranked = accept.ranked();
    let mut known = ranked.iter().filter_map(|range| match range.essence_str() {
        "application/openmetrics-text" => {
            let version = range.get_param("version");
            version.is_none_or(|version| version == "1.0.0").then_some(true)
        }
        "text/plain" | "text/*" | "*/*" => Some(false),
        _ => None,
    });
    known.next().unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::*;

    #[test]
    fn open_metrics_is_served_to_clients_that_prefer_it() {
        let wants = |accept| {
            let request = TestRequest::default().insert_header(("Accept", accept));
            wants_open_metrics(&request.to_http_request())
        };
        assert!(wants(
            "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.5,\
             application/openmetrics-text;version=0.0.1;q=0.4,text/plain;version=0.0.4;q=0.2,*/*;q=0.1"
        ));
        assert!(wants("application/openmetrics-text"));
        for plain in [
            "*/*",
            "text/plain",
            "text/plain;q=0.9, application/openmetrics-text;q=0.5",
            "application/openmetrics-text;version=0.0.1",
            "application/openmetrics-text;q=0",
            "application/json",
        ] {
            assert!(!wants(plain), "{plain}");
        }
        assert!(!wants_open_metrics(&TestRequest::default().to_http_request()));
    }
}
