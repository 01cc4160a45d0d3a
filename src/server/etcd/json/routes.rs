//! The gateway's routes, for the requests that do not take the shortcut in `unary.rs`.

use std::rc::Rc;

use actix_web::http::header::{ALLOW, HeaderValue};
use actix_web::http::{self, StatusCode};
use actix_web::{HttpRequest, HttpResponse, Resource, web};

use super::{credentials, overloaded, plain, refusal, streams, unary, websocket};
use crate::etcd::Api;
use crate::etcd::method::{Handler, Method};

/// The route of all calls.
pub(crate) fn calls() -> Resource {
    web::resource(["/v3/{call:.*}", "/v3beta/{call:.*}"]).to(serve)
}

/// The paths at which clients look for older versions of the API. The answer is etcd's, with a
/// second line for people.
pub(crate) fn other_versions(signpost: &str) -> Resource {
    let text = format!("404 page not found\nThis is Quorate: {signpost}\n");
    web::resource(["/", "/v2/{call:.*}", "/v3alpha/{call:.*}"])
        .to(move || std::future::ready(plain(StatusCode::NOT_FOUND, text.clone())))
}

async fn serve(request: HttpRequest, body: web::Payload, api: web::Data<Rc<Api>>) -> HttpResponse {
    let api = Rc::clone(&api);
    let Some(method) = Method::at(request.path()) else {
        return plain(StatusCode::NOT_FOUND, "Not Found\n");
    };
    // HTTP/1.1 has no `GOAWAY`, so a refusal sends its client to another node.
    if api.node_status.shutdown_stage.is_leaving() && request.version() != http::Version::HTTP_2 {
        return overloaded("this node is stopping: nothing was done, use another node");
    }
    if websocket::is_requested(&request) {
        let upgraded = websocket::serve(api, method, &request).await;
        return upgraded.unwrap_or_else(|error| refusal(&error));
    }
    if request.method() != http::Method::POST {
        return wrong_method("POST");
    }
    match method.handler {
        Handler::Unary(handler) => {
            let body = (body.into_inner(), unary::announced_length(request.head()));
            let credentials = credentials(&api, &request);
            let call = unary::serve(api, method, handler, credentials, body);
            let call = async { call.await.into() };
            if method.waits { streams::while_connected(&request, call).await } else { call.await }
        }
        Handler::Stream(handler) => streams::serve(api, method, handler, &request, body).await,
    }
}

pub(super) fn wrong_method(allowed: &'static str) -> HttpResponse {
    let mut response = plain(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    response
}
