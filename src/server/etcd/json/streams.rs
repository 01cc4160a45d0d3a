//! Serves streams over plain HTTP. Each response is one chunk that ends with a newline, because
//! Patroni, APISIX and etcd3gw decode chunk by chunk.

use std::rc::Rc;

use actix_web::{HttpRequest, HttpResponse, web};
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_actors::gateway::answer::ChargedAnswer;
use quorate_etcd::{Code, Error, json};

use super::{chunked, credentials, object_splitter, refusal};
use crate::accept::hangup::hangup;
use crate::etcd::call::nearest_code;
use crate::etcd::method::{Method, Streaming};
use crate::etcd::{Api, Encoding};

/// The HTTP status is held back until the first response, because clients take the status as proof
/// that their watch runs.
pub(super) async fn serve(
    api: Rc<Api>,
    method: &Method,
    handler: Streaming,
    request: &HttpRequest,
    body: web::Payload,
) -> HttpResponse {
    let started = async {
        let call = method.admit(&api, credentials(&api, request)?).await?;
        let pieces = body.map_err(|error| {
            Error::new(Code::InvalidArgument, format!("quorate: the body cannot be read: {error}"))
        });
        let mut responses =
            handler(call, Encoding::Json, object_splitter::requests(&api, pieces.boxed_local()));
        if method.waits {
            responses = responses.take_until(hangup(request)).boxed_local();
        }
        let mut responses = responses.fuse();
        let first = responses.try_next().await?;
        Ok(stream::iter(first.map(Ok)).chain(responses))
    };
    let timer = method.start(&api);
    let mut handled = method.count(&api, Default::default());
    let started = started.await;
    timer.finish(started.as_ref().err().map(nearest_code));
    match started {
        Ok(responses) => {
            let lines = responses.map(move |response| {
                handled.set(response.as_ref().err());
                line(&api, response)
            });
            chunked::response(request.version(), lines)
        }
        Err(error) => {
            handled.set(Some(&error));
            api.count_error(&error);
            refusal(&error)
        }
    }
}

/// One response of a stream, or the error that ends it.
pub(super) fn line(api: &Api, response: Result<ChargedAnswer, Error>) -> ChargedAnswer {
    match response {
        Ok(result) => result.between(br#"{"result":"#, b"}\n"),
        Err(error) => {
            api.count_error(&error);
            api.refusal(json::encode_stream_error(&error))
        }
    }
}

/// Drops a call that may wait without end when its client goes away.
pub(super) async fn while_connected(
    request: &HttpRequest,
    call: impl Future<Output = HttpResponse>,
) -> HttpResponse {
    tokio::select! {
        response = call => response,
        () = hangup(request) => refusal(&Error::new(Code::Canceled, "context canceled")),
    }
}
