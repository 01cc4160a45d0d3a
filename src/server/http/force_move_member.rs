//! Changes a member's addresses by force. The client protocol's `move_member` has no such flag,
//! because released Rust programs construct that operation field by field.

use actix_web::{HttpRequest, HttpResponse, Resource, web};
use quorate_actors::gateway::unexpected;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{Admin, Failure, Success};
use serde_json::json;

use super::body::no_body;
use super::etags::unconditional;
use super::params::{Params, bad_request};
use super::{Head, Web, at, respond};

/// The longest `host:port`, as in the client protocol.
pub(crate) const ADDRESS_BYTES: usize = 255;

pub(super) fn route() -> Resource {
    at("/v1/members/force", "PUT, OPTIONS").put(force)
}

async fn force(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        let client = web.client(&Head::of(&request)).await?;
        no_body(body.into_inner()).await?;
        unconditional(request.headers())?;
        let params = Params::of(request.head(), &["id", "peer", "client"])?;
        let Success::Members(members) = client.force(move_of(&params)?).await? else {
            return Err(unexpected());
        };
        Ok(HttpResponse::Ok().json(json!({ "members": members })))
    };
    respond(answer.await)
}

fn move_of(params: &Params) -> Result<Admin, Failure> {
    let id = params.number("id")?.ok_or_else(|| bad_request("this request needs `id`"))?;
    let address = |name| match params.text(name) {
        Some(text) if text.len() > ADDRESS_BYTES || quorate_net::address_of(&text).is_err() => {
            Err(bad_request(format!("`{name}` must be host:port")))
        }
        text => Ok(text),
    };
    Ok(Admin::MoveMember { id: NodeId(id), peer: address("peer")?, client: address("client")? })
}
