//! The routes of the web UI ([`crate::ui`]): its files, its websocket (`live`) and its other
//! `requests`.

use actix_web::http::header::LOCATION;
use actix_web::{HttpRequest, HttpResponse, Resource};
use quorate_core::wire::client::{ErrorCode, Failure};

use super::{READ, Web, at};
use crate::server::connections::Scheme;

mod files;
mod live;
mod requests;

/// The routes under `/ui/`.
pub(super) fn routes() -> Vec<Resource> {
    // Relative, because a proxy may serve the node below a path.
    let to_page =
        || async { HttpResponse::PermanentRedirect().insert_header((LOCATION, "ui/")).finish() };
    let mut routes: Vec<Resource> = files::routes().collect();
    routes.push(at("/ui", READ).get(to_page));
    routes.push(at("/ui/live", READ).get(live::live));
    routes.push(at("/ui/film", READ).get(requests::film));
    routes.push(at("/ui/held", READ).get(requests::held));
    routes.push(at("/ui/operate", "POST, OPTIONS").post(requests::operate));
    routes.push(at("/ui/do", "POST, OPTIONS").post(requests::act));
    routes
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

/// The content security policy. The page may connect only to the members, which it needs for
/// failover. Inline code is forbidden, so a key or value can never run as a script.
fn policy(request: &HttpRequest, web: &Web) -> String {
    let is_plain = |address: &String| {
        address.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".:-[]_".contains(&byte))
    };
    let scheme = request.conn_data::<Scheme>().map_or("http", |scheme| scheme.0);
    let socket = if scheme == "https" { "wss" } else { "ws" };
    let members = web.shared.view.members().into_iter().map(|member| member.client);
    let members: String = members
        .filter(is_plain)
        .map(|address| format!(" {scheme}://{address} {socket}://{address}"))
        .collect();
    format!(
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
         connect-src 'self'{members}; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    )
}

fn crowded() -> Failure {
    Failure::new(ErrorCode::Overloaded, "too many pages are open on this node: close one")
}
