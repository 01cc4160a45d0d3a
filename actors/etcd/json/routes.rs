//! The gateway's routes, for the requests that do not take the shortcut in `unary.rs`.

use std::rc::Rc;

use actix_web::http::header::{ALLOW, HeaderValue};
use actix_web::http::{self, StatusCode};
use actix_web::{HttpRequest, HttpResponse, Resource, web};

use super::{credentials, plain, unary};
use crate::etcd::Api;
use crate::etcd::methods::{Handler, Method};

/// The route of all calls.
pub(crate) fn calls() -> Resource {
    web::resource(["/v3/{call:.*}", "/v3beta/{call:.*}"]).to(serve)
}

/// The paths at which clients look for older versions of the API.
pub(crate) fn other_versions() -> Resource {
    web::resource(["/", "/v2/{call:.*}", "/v3alpha/{call:.*}"])
        .to(|| async { plain(StatusCode::NOT_FOUND, "404 page not found\n") })
}

async fn serve(request: HttpRequest, body: web::Payload, api: web::Data<Rc<Api>>) -> HttpResponse {
    let api = Rc::clone(&api);
    let Some(method) = Method::at(request.path()) else {
        return plain(StatusCode::NOT_FOUND, "Not Found\n");
    };
    if request.method() != http::Method::POST {
        return wrong_method("POST");
    }
    match method.handler {
        Handler::Unary(handler) => {
            unary::serve(api, method, handler, credentials(&request), body.into_inner())
                .await
                .into()
        }
        Handler::Stream(_) => plain(StatusCode::NOT_FOUND, "Not Found\n"),
    }
}

pub(super) fn wrong_method(allowed: &'static str) -> HttpResponse {
    let mut response = plain(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    response
}
