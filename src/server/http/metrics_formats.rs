//! The two formats of `/metrics`: OpenMetrics for clients that ask for it, such as Prometheus, and
//! the older text format for all others.

use actix_web::HttpRequest;
use actix_web::http::header::{Accept, Header, Quality};

/// Returns the content type and body in the client's preferred format. `text` is OpenMetrics.
pub(super) fn negotiated(request: &HttpRequest, text: String) -> (&'static str, String) {
    if wants_open_metrics(request) {
        return ("application/openmetrics-text; version=1.0.0; charset=utf-8", text);
    }
    ("text/plain; version=0.0.4; charset=utf-8", plain(&text))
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

/// Converts OpenMetrics to Prometheus text 0.0.4, in which a counter's name always ends in
/// `_total`. The formats otherwise differ only in comment lines.
pub(crate) fn plain(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + text.len() / 32);
    let mut lines = text.lines().peekable();
    while let Some(line) = lines.next() {
        let described = if line.starts_with("# HELP ") { lines.peek() } else { Some(&line) };
        let counter = described
            .and_then(|line| line.strip_prefix("# TYPE ")?.strip_suffix(" counter"))
            .filter(|name| !name.contains(' '));
        match counter.and_then(|name| line.split_once(name)) {
            Some((before, after)) => {
                out.extend([before, counter.unwrap_or_default(), "_total", after, "\n"]);
            }
            None if line.starts_with("# UNIT ") || line == "# EOF" => {}
            None => out.extend([line, "\n"]),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::*;

    const OPEN: &str = "# HELP q_syncs Syncs of q_syncs.\n# TYPE q_syncs counter\nq_syncs_total 3\n\
        # HELP q_log_seconds Time.\n# TYPE q_log_seconds histogram\n# UNIT q_log_seconds seconds\n\
        q_log_seconds_count 1\n# EOF\n";

    #[test]
    fn counters_have_their_whole_name_in_the_older_text() {
        let plain = "# HELP q_syncs_total Syncs of q_syncs.\n# TYPE q_syncs_total counter\n\
            q_syncs_total 3\n# HELP q_log_seconds Time.\n# TYPE q_log_seconds histogram\n\
            q_log_seconds_count 1\n";
        assert_eq!(super::plain(OPEN), plain);
    }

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
