//! Enforces `http.only_hosts` as etcd enforces its whitelist (`etcd:server/embed/serve.go`): on
//! every client without TLS, whether it looks like a browser or not.

use actix_http::{Request, Response};
use actix_web::body::BoxBody;
use actix_web::http::StatusCode;

use super::origin::{forbidden, host_of, without_port};
use crate::accept::{OnConnection, Scheme};

/// The response to a request that names none of the hosts. An empty list allows all.
pub(crate) fn refusal(request: &Request, only: &[String]) -> Option<Response<BoxBody>> {
    if only.is_empty()
        || matches!(request.of_connection(), Some(Scheme("https")))
        || is_for_commands(request.path())
    {
        return None;
    }
    let host = host_of(request.uri(), &request.head().headers);
    let name = without_port(&host).trim_matches(['[', ']']);
    if only.iter().any(|it| it.eq_ignore_ascii_case(name)) {
        return None;
    }
    let mut response = forbidden(&format!(
        "Host \"{name}\" is not allowed: add it to http.only_hosts or --host-whitelist"
    ));
    *response.status_mut() = StatusCode::MISDIRECTED_REQUEST;
    super::forbid_embedding(response.headers_mut());
    Some(response.into())
}

/// Commands and joining nodes use these paths where etcd's use gRPC, which the list does not cover
/// either. The router decodes `%`, so a path with it could be any other.
fn is_for_commands(path: &str) -> bool {
    let is_own = |rest: &str| !rest.starts_with("kv") && !rest.contains('%');
    path == "/healthz" || path.strip_prefix("/v1/").is_some_and(is_own)
}
