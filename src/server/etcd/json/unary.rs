//! Serves the calls that have one request and one response.

use std::rc::Rc;

use actix_http::{Payload, Request, RequestHead, Response};
use actix_web::body::BoxBody;
use actix_web::http::header::{CONTENT_LENGTH, ORIGIN};
use actix_web::http::{self, StatusCode};
use futures_util::future::LocalBoxFuture;
use quorate_etcd::Error;

use super::{body, credentials_of, refusal, response};
use crate::accept::OnConnection;
use crate::etcd::call::nearest_code;
use crate::etcd::method::{Handler, Method, Unary};
use crate::etcd::{Api, Credentials, Encoding};
use crate::http::send_in_pieces::in_pieces;

/// Serves ordinary calls without the router and the middleware, which cost more than the calls do.
#[derive(Clone)]
pub(crate) struct FastPath(pub(crate) Rc<Api>);

impl FastPath {
    /// Returns `None`, and leaves the request as it is, if any middleware could affect it.
    pub(crate) fn serve(
        &self,
        request: &mut Request,
    ) -> Option<LocalBoxFuture<'static, Response<BoxBody>>> {
        let method = Method::at(request.path())?;
        let Handler::Unary(handler) = method.handler else { return None };
        if method.waits
            || request.method() != http::Method::POST
            || request.head().headers.contains_key(ORIGIN)
            || request.surplus().is_some()
            || self.0.node_status.shutdown_stage.is_leaving()
        {
            return None;
        }
        let credentials = credentials_of(&self.0, request.head(), request);
        let api = Rc::clone(&self.0);
        let length = announced_length(request.head());
        Some(Box::pin(serve(api, method, handler, credentials, (request.take_payload(), length))))
    }
}

pub(super) fn announced_length(request: &RequestHead) -> Option<usize> {
    request.headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

pub(super) async fn serve(
    api: Rc<Api>,
    method: &Method,
    handler: Unary,
    credentials: Result<Credentials, Error>,
    (payload, length): (Payload, Option<usize>),
) -> Response<BoxBody> {
    let _begun = api.shared.unfinished_calls.begin();
    let answer = async {
        let call = method.authenticate(&api, credentials?).await?;
        // A call without a token gets its slot after the body is read: anybody could send it slowly.
        if !method.is_open {
            call.client.take_slot().await?;
        }
        let limit = if method.is_open { body::OPEN_BYTES } else { api.body_bytes() };
        let request = body::read(&call, payload, length, limit).await?;
        call.client.take_slot().await?;
        handler(call, Encoding::Json, request).await
    };
    let timer = method.start(&api);
    let mut handled = method.count(&api, Default::default());
    let answer = answer.await;
    handled.set(answer.as_ref().err());
    timer.finish(answer.as_ref().err().map(nearest_code));
    match answer {
        Ok(json) => response(StatusCode::OK, in_pieces(json)),
        Err(error) => {
            api.count_error(&error);
            refusal(&error).into()
        }
    }
}
