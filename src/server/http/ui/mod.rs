//! The routes of the web UI ([`crate::ui`]): its files, its websocket (`live`), the lists of
//! what clients have `held`, and its other `requests`.

use actix_web::http::header::LOCATION;
use actix_web::{HttpResponse, Resource};
use quorate_protocol::wire::client::{ErrorCode, Failure};

use super::{READ, at};

pub(crate) mod files;
mod held;
mod live;
mod requests;
mod security_headers;

/// The routes under `/ui/`, apart from the files.
pub(super) fn routes() -> Vec<Resource> {
    // Relative, because a proxy may serve the node below a path.
    let to_page =
        || async { HttpResponse::PermanentRedirect().insert_header((LOCATION, "ui/")).finish() };
    vec![
        at("/ui", READ).get(to_page),
        at("/ui/live", READ).get(live::live),
        at("/ui/film", READ).get(requests::replay),
        at("/ui/held", READ).get(held::held),
        at("/ui/rights", READ).get(requests::rights),
        at("/ui/operate", "POST, OPTIONS").post(requests::operate),
        at("/ui/do", "POST, OPTIONS").post(requests::act),
    ]
}

/// Sends a browser from `/` to the page. Clients of etcd also ask for `/`, and expect 404.
pub(crate) fn front_page() -> Resource {
    let wants_html = actix_web::guard::fn_guard(|request| {
        let accept = request.head().headers().get("accept").and_then(|value| value.to_str().ok());
        accept.is_some_and(|types| types.contains("text/html"))
    });
    let to_page = || async { HttpResponse::Found().insert_header((LOCATION, "ui/")).finish() };
    at("/", READ).guard(wants_html).get(to_page)
}

fn crowded() -> Failure {
    Failure::new(ErrorCode::Overloaded, "too many pages are open on this node: close one")
}
