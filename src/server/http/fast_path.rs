//! Serves ordinary requests for one key without the router and the middleware, which cost more
//! than the requests do. The handlers are the router's, including their check of rights.

use std::rc::Rc;
use std::sync::Arc;

use actix_http::{Payload, Request, RequestHead, Response};
use actix_web::body::BoxBody;
use actix_web::http::Method;
use actix_web::http::header::{IF_MATCH, IF_NONE_MATCH, ORIGIN};
use futures_util::future::LocalBoxFuture;
use quorate_actors::settings::Settings;

use super::middleware::add_common_headers;
use super::{Answer, Head, Web, keys, respond, writes};
use crate::accept::OnConnection;
use crate::browsers::origin::{self, client_addresses};

type Responding = LocalBoxFuture<'static, Response<BoxBody>>;

/// The direct way to the handlers of `/v1/kv/KEY`.
#[derive(Clone)]
pub(crate) struct FastPath {
    web: Rc<Web>,
    settings: Arc<Settings>,
}

impl FastPath {
    pub(crate) fn new(web: &Web, settings: &Arc<Settings>) -> Self {
        Self { web: Rc::new(web.clone()), settings: Arc::clone(settings) }
    }

    /// Gives the request back if any middleware could refuse it or change its response.
    pub(crate) fn serve(&self, request: Request) -> Result<Responding, Request> {
        if !request.path().starts_with("/v1/kv/") || !self.is_ordinary(&request) {
            return Err(request);
        }
        match *request.method() {
            Method::PUT => Ok(self.call("put", request, writes::put_key)),
            Method::POST => {
                Ok(self.call(writes::post_name(request.head()), request, writes::post_key))
            }
            Method::DELETE => Ok(self.call("delete", request, writes::delete_key)),
            Method::GET if !is_conditional(request.head()) => {
                Ok(self.call(keys::get_name(request.head()), request, keys::get_key))
            }
            _ => Err(request),
        }
    }

    fn is_ordinary(&self, request: &Request) -> bool {
        let RequestHead { uri, headers, .. } = request.head();
        let clients = || client_addresses(&self.web.node_status);
        !headers.contains_key(ORIGIN)
            && request.surplus().is_none()
            && origin::refusal(uri, headers, &self.settings.web, false, clients).is_none()
    }

    fn call(
        &self,
        operation: &'static str,
        mut request: Request,
        handler: impl AsyncFnOnce(&Head<'_>, &Web, Payload) -> Answer + 'static,
    ) -> Responding {
        let web = Rc::clone(&self.web);
        Box::pin(async move {
            let body = request.take_payload();
            let head = &Head { head: request.head(), origin: request.origin() };
            // `measure` would keep two copies of the large future if it took it by value.
            let answer = std::pin::pin!(handler(head, &web, body));
            let answer = web.gateway.metrics.measure(operation, answer).await;
            let mut response = respond(answer);
            add_common_headers(response.headers_mut());
            response.into()
        })
    }
}

fn is_conditional(request: &RequestHead) -> bool {
    request.headers.contains_key(IF_MATCH) || request.headers.contains_key(IF_NONE_MATCH)
}
