//! The routes of the web UI ([`crate::ui`]): its files, its websocket (`live`) and its other
//! `requests`.

use actix_web::http::header::{
    CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use actix_web::{HttpRequest, HttpResponse, Resource, web};
use quorate_core::wire::client::{ErrorCode, Failure};

use super::{READ, Web, at};
use crate::server::connections::Scheme;
use compact::compact;

mod compact;
mod live;
mod requests;

/// A file of the page, by its name.
macro_rules! of_page {
    ($name:literal) => {
        (concat!("/ui/", $name), SCRIPT, include_str!(concat!("../../ui/page/", $name)))
    };
}

/// A file of the JavaScript client, which the page uses like any other program.
macro_rules! of_client {
    ($name:literal) => {
        (
            concat!("/ui/client/", $name),
            SCRIPT,
            include_str!(concat!("../../../clients/js/src/", $name)),
        )
    };
}

/// The path, content type and text of each file.
const FILES: [(&str, &str, &str); 35] = [
    ("/ui/", HTML, include_str!("../../ui/page/index.html")),
    ("/ui/style.css", "text/css; charset=utf-8", include_str!("../../ui/page/style.css")),
    of_page!("main.js"),
    of_page!("nodes.js"),
    of_page!("draw.js"),
    of_page!("cluster.js"),
    of_page!("ring.js"),
    of_page!("rows.js"),
    of_page!("film.js"),
    of_page!("keys.js"),
    of_page!("editor.js"),
    of_page!("listing.js"),
    of_page!("values.js"),
    of_page!("tables.js"),
    of_page!("notice.js"),
    of_page!("events.js"),
    of_page!("play.js"),
    of_client!("arguments.js"),
    of_client!("call.js"),
    of_client!("deadlines.js"),
    of_client!("decode.js"),
    of_client!("encode.js"),
    of_client!("errors.js"),
    of_client!("lease.js"),
    of_client!("outbox.js"),
    of_client!("platform.js"),
    of_client!("refusal.js"),
    of_client!("route.js"),
    of_client!("session.js"),
    of_client!("settings.js"),
    of_client!("socket.js"),
    of_client!("store.js"),
    of_client!("txn.js"),
    of_client!("waiting.js"),
    of_client!("wire.js"),
];
const HTML: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The routes under `/ui/`.
pub(super) fn routes() -> Vec<Resource> {
    let file = |(path, kind, text): (&'static str, &'static str, &'static str)| {
        at(path, READ).get(move |request: HttpRequest, web: web::Data<Web>| async move {
            HttpResponse::Ok()
                .insert_header((CONTENT_TYPE, kind))
                .insert_header((CONTENT_SECURITY_POLICY, policy(&request, &web)))
                .insert_header((X_CONTENT_TYPE_OPTIONS, "nosniff"))
                .insert_header((REFERRER_POLICY, "no-referrer"))
                .body(if kind == SCRIPT { compact(text) } else { text.to_owned() })
        })
    };
    // Relative, because a proxy may serve the node below a path.
    let to_page =
        || async { HttpResponse::PermanentRedirect().insert_header((LOCATION, "ui/")).finish() };
    let mut routes: Vec<Resource> = FILES.into_iter().map(file).collect();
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
