//! Reports what the page's own token allows, so that the page offers only what will work.

use actix_web::{HttpRequest, HttpResponse, web};
use quorate_core::wire::client::Op;
use serde_json::json;

use crate::http::body::nothing;
use crate::http::{Answer, Web, respond};

pub(super) async fn rights(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let answer = rights_of(&request, &web, body).await;
    respond(&request, answer)
}

async fn rights_of(request: &HttpRequest, web: &Web, body: web::Payload) -> Answer {
    nothing(request, body).await?;
    let guest = web.guest(request.head()).await?;
    guest.permit(&Op::Status)?;
    let caller = guest.caller();
    let grant = caller.grant();
    // Lists of bytes, because a prefix need not be text.
    let prefixes: Vec<&[u8]> =
        grant.iter().flat_map(|grant| &grant.prefixes).map(AsRef::as_ref).collect();
    let role = grant.map(|grant| grant.role.as_str());
    Ok(HttpResponse::Ok().json(json!({"name": caller.name(), "role": role, "prefixes": prefixes})))
}
